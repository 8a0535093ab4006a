/** Creates the parts of the agent for floating addresses. */
import type { IpAddress } from "../core/flow/address.ts";
import { Introductions } from "../host/connections/introductions.ts";
import { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { ProcessorBudget } from "../runtime/processor-budget.ts";
import { AddressList } from "./address-list.ts";
import { AddressStateFiles } from "./address-state.ts";
import { Census } from "./census.ts";
import type { FloatingConfig } from "./config.ts";
import { CountPace } from "./counting/count-pace.ts";
import { CountsFile } from "./counting/counts-file.ts";
import { DatabaseWarnings } from "./databases.ts";
import { FloatingKernel, type KernelSettings } from "./floating-kernel.ts";
import { HistoryFile } from "./history/history-file.ts";
import { MoveRecorder } from "./history/recorder.ts";
import { IpvsTakeover } from "./ipvs/takeover.ts";
import { Ledger } from "./letting-go/ledger.ts";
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
  readonly census: Census;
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
  readonly introductions: Introductions;
  readonly moves: MoveRecorder;
  readonly ledger: Ledger;
  readonly doubts: Ledger;
  watchStalls(listener: { onDoubt(): void; onCut(): void }): StallWatch;
}

/** @throws KernelError */
export function openAgentParts(config: FloatingSettings, { sysctls, log, clock }: AgentContext): AgentParts {
  const resources = new DisposableStack();
  const census = resources.use(new Census());
  const events = resources.use(new RoutingEvents());
  const list = new AddressList(config.floating, new AddressStateFiles(config), census, log);
  const plans = new Plans(config, census, log, clock);
  const isResting = (address: IpAddress): boolean => plans.resting.includes(address);
  const isPlanned = (address: IpAddress): boolean => plans.isPlanned(address);
  const roles = new Roles(census, () => list.served, clock, isResting);
  const moves = new MoveRecorder(new HistoryFile(config, (message) => log.warn(message)), census, roles, clock);
  const ledger = new Ledger(config, log, { onLosses: (losses) => moves.noteLosses(losses) });
  const doubts = new Ledger(config, log, { kind: "doubts" });
  const budget = new ProcessorBudget(clock);
  resources.defer(() => roles.stopCounting());
  return {
    config,
    log,
    clock,
    census,
    events,
    list,
    plans,
    roles,
    moves,
    ledger,
    doubts,
    pace: resources.use(new Pace(events, clock)),
    kernel: resources.use(new FloatingKernel(config, { census, roles, sysctls, log, clock })),
    introductions: resources.use(new Introductions({ clock, log, account: budget.open(drainBudget.keepAlives) })),
    reporter: resources.use(new Reporter(census, roles, plans, clock)),
    countPace: new CountPace(budget),
    counts: resources.use(new CountsFile(config)),
    lostFlows: new LostFlows(census),
    takeover: new IpvsTakeover(census, roles, clock),
    databases: new DatabaseWarnings(census, log, clock),
    watchStalls: (listener) =>
      resources.use(
        new StallWatch({
          budget,
          census,
          roles,
          ledger,
          doubts,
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
