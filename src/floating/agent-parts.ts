/** Creates the parts of the agent for floating addresses. */

import type { IpAddress } from "../core/flow/address.ts";
import { FirewallKeepAlives } from "../host/connections/firewall-keep-alives.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { ProcessorBudget } from "../runtime/processor-budget.ts";
import { AddressList } from "./address-list.ts";
import { AddressStateFiles } from "./address-state.ts";
import type { FloatingConfig } from "./config.ts";
import { CountPace } from "./counting/count-pace.ts";
import { CountsFile } from "./counting/counts-file.ts";
import { DatabaseWarnings } from "./databases.ts";
import { FloatingKernel, type KernelSettings } from "./floating-kernel.ts";
import { HistoryFile } from "./history/history-file.ts";
import { MoveRecorder } from "./history/recorder.ts";
import { IpvsTakeover } from "./ipvs/takeover.ts";
import { findKeepalived, readKeepalived } from "./keepalived/host-source.ts";
import { FloatingKernelReader } from "./kernel-reader.ts";
import { LossLog } from "./letting-go/loss-log.ts";
import { LostFlows } from "./letting-go/lost-flows.ts";
import { StallWatch } from "./letting-go/stall-watch.ts";
import { Pace } from "./pace.ts";
import { Plans } from "./planned/plans.ts";
import { Reporter } from "./reporter.ts";
import { Roles } from "./roles.ts";
import { drainBudget } from "./schedule.ts";

export interface FloatingSettings extends KernelSettings, Pick<FloatingConfig, "floating" | "hungMs"> {
  /** The caller fills each peer's set of owned flows. */
  readonly hasOwnerSets?: boolean;
}

export interface AgentContext {
  readonly sysctls: SavedSysctls;
  readonly log: Logger;
  readonly clock: Clock;
}

export interface AgentParts extends Disposable {
  readonly config: FloatingSettings;
  readonly log: Logger;
  readonly clock: Clock;
  readonly kernelReader: FloatingKernelReader;
  readonly events: RoutingEvents;
  readonly pace: Pace;
  readonly countPace: CountPace;
  readonly counts: CountsFile;
  readonly list: AddressList;
  readonly plans: Plans;
  readonly roles: Roles;
  readonly kernel: FloatingKernel;
  readonly reporter: Reporter;
  readonly lostFlows: LostFlows;
  readonly takeover: IpvsTakeover;
  readonly databases: DatabaseWarnings;
  readonly keepAlives: FirewallKeepAlives;
  readonly moves: MoveRecorder;
  readonly lossLog: LossLog;
  readonly stallWarnings: LossLog;
  watchStalls(listener: { onSuspicion(): void; onCut(): void }): StallWatch;
}

/** @throws KernelError */
export function openAgentParts(config: FloatingSettings, { sysctls, log, clock }: AgentContext): AgentParts {
  const resources = new DisposableStack();
  const kernelReader = resources.use(new FloatingKernelReader());
  const events = resources.use(new RoutingEvents());
  const list = new AddressList(config.floating, new AddressStateFiles(config), kernelReader, log);
  const plans = new Plans(config, kernelReader, log, clock, keepalivedPreempts);
  const isResting = (address: IpAddress): boolean => plans.resting.includes(address);
  const isPlanned = (address: IpAddress): boolean => plans.isPlanned(address);
  const roles = new Roles(kernelReader, () => list.served, clock, isResting);
  const moves = new MoveRecorder(new HistoryFile(config, (message) => log.warn(message)), kernelReader, roles, clock);
  const lossLog = new LossLog(config, log, { onLosses: (losses) => moves.noteLosses(losses) });
  const stallWarnings = new LossLog(config, log, { kind: "doubts" });
  const budget = new ProcessorBudget(clock);
  resources.defer(() => roles.stopCounting());
  return {
    config,
    log,
    clock,
    kernelReader,
    events,
    list,
    plans,
    roles,
    moves,
    lossLog,
    stallWarnings,
    pace: resources.use(new Pace(events, clock)),
    kernel: resources.use(new FloatingKernel(config, { kernelReader, roles, sysctls, log, clock })),
    keepAlives: resources.use(new FirewallKeepAlives({ clock, log, account: budget.open(drainBudget.keepAlives) })),
    reporter: resources.use(new Reporter(kernelReader, roles, plans, clock)),
    countPace: new CountPace(budget),
    counts: resources.use(new CountsFile(config)),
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

/** With `nopreempt`, only a failover moves an address back. This host's configuration stands for its peers'. True without keepalived. */
function keepalivedPreempts(): boolean {
  return readKeepalived(findKeepalived()).instances.every(({ preempts }) => preempts);
}
