/** Creates the parts of the agent for floating addresses. */

import type { IpAddress } from "../core/flow/address.ts";
import { EndWatch } from "../host/connections/end-watch.ts";
import { FirewallKeepAlives, type NewPath } from "../host/connections/firewall-keep-alives.ts";
import { fastTable } from "../host/dataplane/floating/fast-path.ts";
import { type FloatingAddress, familiesOf, floatingTable, type Peer } from "../host/dataplane/floating/layout.ts";
import { isHookRecent } from "../host/hooks/drain-hook.ts";
import { readCounters } from "../host/kernel/nftables/nft-objects.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import { PortTester } from "../host/test-connections/port-tester.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { ProcessorBudget } from "../runtime/processor-budget.ts";
import { AddressList } from "./address-list.ts";
import { AddressStateFiles } from "./address-state.ts";
import { ClientWatch } from "./clients/client-watch.ts";
import { evidenceFile } from "./clients/evidence-file.ts";
import type { FloatingConfig } from "./config.ts";
import { CountPace } from "./counting/count-pace.ts";
import { CountsFile } from "./counting/counts-file.ts";
import { DatabaseWarnings } from "./databases.ts";
import { FloatingKernel, type KernelSettings } from "./floating-kernel.ts";
import { endFailedDrain, keepHandover } from "./handover/upkeep.ts";
import { HistoryFile } from "./history/history-file.ts";
import { MoveRecorder } from "./history/recorder.ts";
import { IpvsTakeover } from "./ipvs/takeover.ts";
import { findKeepalived, readKeepalived } from "./keepalived/host-source.ts";
import { FloatingKernelReader } from "./kernel-reader.ts";
import { LossLog } from "./letting-go/loss-log.ts";
import { LostFlows } from "./letting-go/lost-flows.ts";
import { StallWatch } from "./letting-go/stall-watch.ts";
import { newPaths } from "./new-paths.ts";
import { Pace } from "./pace.ts";
import { hasNewLinkAddress } from "./peers.ts";
import { AskedTests } from "./planned/asked-tests.ts";
import { DrainRequestFile } from "./planned/drain-request.ts";
import { type AnswerSettings, HostAnswers } from "./planned/host-answers.ts";
import { Plans } from "./planned/plans.ts";
import { ChangesFile } from "./ports/changes-file.ts";
import { DrainPorts } from "./ports/drain-ports.ts";
import { portFactsOf } from "./ports/port-facts.ts";
import { Reporter } from "./reporter.ts";
import { Roles } from "./roles.ts";
import { drainBudget } from "./schedule.ts";
import { type PeerView, surveyPeers } from "./survey.ts";
import type { FloatingTables } from "./tables.ts";

export interface FloatingSettings
  extends KernelSettings,
    AnswerSettings,
    Pick<FloatingConfig, "floating" | "hungMs" | "tryPorts"> {
  /** The caller fills each peer's set of owned flows. */
  readonly hasOwnerSets?: boolean;
}

export interface AgentContext {
  readonly configFile: string;
  readonly sysctls: SavedSysctls;
  readonly log: Logger;
  readonly clock: Clock;
}

/** What the agent reads from the kernel, beside its own tables. */
export interface FloatingHost {
  surveyPeers(addresses: readonly FloatingAddress[]): ReadonlyMap<IpAddress, readonly PeerView[]>;
  hasNewLinkAddress(peers: readonly Peer[]): boolean;
  newPaths(addresses: readonly FloatingAddress[]): readonly NewPath[];
  handedPackets(addresses: readonly FloatingAddress[]): readonly bigint[];
}

export type StallJudge = Pick<StallWatch, "tick" | "suspectedReplies">;

/** Each type names only what the agent and its readers use, so that a test can replace the parts that need a kernel. */
export interface FloatingParts extends Disposable {
  readonly config: Pick<FloatingSettings, "hasOwnerSets">;
  readonly log: Logger;
  readonly clock: Clock;
  readonly kernel: Pick<FloatingKernel, "set" | "layout" | "busy" | "tunnelFaults" | "hasOtherBusyPeers"> & {
    readonly tables: Pick<FloatingTables, "check" | "setClients">;
  };
  readonly host: FloatingHost;
  /** See handover/upkeep.ts. */
  readonly handover: { keep(onFailure: (error: unknown) => void): void; endFailedDrain(): void };
  readonly events: Pick<RoutingEvents, "take">;
  readonly pace: Pick<Pace, "next" | "stir">;
  readonly countPace: Pick<CountPace, "isAffordable" | "measure">;
  readonly counts: Pick<CountsFile, "publish">;
  readonly list: AddressList;
  readonly ports: Pick<DrainPorts, "apply">;
  readonly plans: Plans;
  readonly roles: Roles;
  readonly reporter: Pick<Reporter, "send" | "sendToBusy" | "sendMessages" | "sendOne">;
  readonly clients: Pick<ClientWatch, "tick" | "ports" | "pending">;
  readonly lostFlows: Pick<LostFlows, "take">;
  readonly takeover: Pick<IpvsTakeover, "step">;
  readonly databases: Pick<DatabaseWarnings, "update" | "current">;
  readonly keepAlives: Pick<FirewallKeepAlives, "set">;
  readonly moves: Pick<MoveRecorder, "noteRoles">;
  readonly lossLog: LossLog;
  readonly stallWarnings: LossLog;
  watchStalls(listener: { onSuspicion(): void; onCut(): void }): StallJudge;
}

/** @throws KernelError */
export function openAgentParts(config: FloatingSettings, context: AgentContext): FloatingParts {
  const { configFile, sysctls, log, clock } = context;
  const resources = new DisposableStack();
  const kernelReader = resources.use(new FloatingKernelReader());
  const events = resources.use(new RoutingEvents());
  const list = new AddressList(config.floating, new AddressStateFiles(config), kernelReader, log);
  const facts = portFactsOf(kernelReader, list, configFile);
  const ports = new DrainPorts({ list, file: new ChangesFile(config), facts, clock, log });
  const plans = new Plans(config, kernelReader, log, clock, keepalivedPreempts);
  const isResting = (address: IpAddress): boolean => plans.resting.includes(address);
  const isPlanned = (address: IpAddress): boolean => plans.isPlanned(address);
  const roles = new Roles(kernelReader, () => list.served, clock, isResting);
  const history = new HistoryFile(config, (message) => log.warn(message));
  const ends = resources.use(
    new EndWatch("inet baton_pair_ends", { isHookRecent: () => isHookRecent(config), clock, log }),
  );
  const moves = new MoveRecorder(history, kernelReader, roles, ends, clock);
  const lossLog = new LossLog(config, log, { onLosses: (losses) => moves.noteLosses(losses) });
  const stallWarnings = new LossLog(config, log, { kind: "doubts" });
  const tests = new AskedTests(resources.use(new PortTester(config, clock)), clock);
  const answers = resources.use(new HostAnswers(config, clock));
  const budget = new ProcessorBudget(clock);
  const pace = resources.use(new Pace(events, clock));
  resources.use(new DrainRequestFile(config).watch(() => pace.stir()));
  resources.defer(() => roles.stopCounting());
  return {
    config,
    log,
    clock,
    host: hostOf(kernelReader, roles, clock),
    handover: {
      keep: (onFailure) => keepHandover(config, kernelReader, onFailure),
      endFailedDrain: () => endFailedDrain(config, kernelReader, log),
    },
    events,
    list,
    ports,
    plans,
    roles,
    moves,
    lossLog,
    stallWarnings,
    pace,
    kernel: resources.use(new FloatingKernel(config, { kernelReader, roles, sysctls, log, clock })),
    keepAlives: resources.use(new FirewallKeepAlives({ clock, log, account: budget.open(drainBudget.keepAlives) })),
    reporter: resources.use(new Reporter(kernelReader, roles, plans, clock, tests, answers, ports)),
    countPace: new CountPace(budget),
    counts: resources.use(new CountsFile(config)),
    clients: resources.use(new ClientWatch({ kernelReader, roles, plans, clock, file: evidenceFile(config) })),
    lostFlows: new LostFlows(kernelReader),
    takeover: new IpvsTakeover(kernelReader, roles, clock),
    databases: new DatabaseWarnings(kernelReader, log, clock),
    watchStalls: (listener) =>
      resources.use(
        new StallWatch({
          budget,
          kernelReader,
          roles,
          lossLog,
          stallWarnings,
          isPlanned,
          log,
          clock,
          hungMs: config.hungMs,
          ...listener,
        }),
      ),
    [Symbol.dispose]: () => resources.dispose(),
  };
}

function hostOf(kernelReader: FloatingKernelReader, roles: Roles, clock: Clock): FloatingHost {
  return {
    surveyPeers: (addresses) => surveyPeers(kernelReader, addresses),
    hasNewLinkAddress: (peers) => hasNewLinkAddress(kernelReader.routes, peers),
    newPaths: (addresses) => newPaths({ addresses, roles, kernelReader }, clock),
    handedPackets: (addresses) =>
      [...familiesOf(addresses).map(floatingTable), fastTable]
        .flatMap((table) => [...readCounters(kernelReader.netfilter, table).values()])
        .map(({ packets }) => packets),
  };
}

/**
 * Whether keepalived returns an address to a host that has resumed. With `nopreempt` it does not. The agent assumes that its
 * peers are configured like this host. True without keepalived.
 */
function keepalivedPreempts(): boolean {
  return readKeepalived(findKeepalived()).instances.every(({ preempts }) => preempts);
}
