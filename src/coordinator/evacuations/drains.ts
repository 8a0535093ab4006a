/** What the leader does for a drain or a resume besides its evacuation. See src/core/evacuation/drain.ts. */

import type { DrainTerms, EvacuationOrder, EvacuationPlan, PlannedMove } from "../../core/api/evacuation.ts";
import type { Failure } from "../../core/api/result.ts";
import {
  cordoningOf,
  cutOrderOf,
  type DrainPlan,
  drainRefusal,
  hasChangedCordonInVain,
  type MoveOutlook,
  shutdownCutOf,
} from "../../core/evacuation/drain.ts";
import type { EvacuationRecord } from "../../core/evacuation/progress.ts";
import { type Port, sortedPorts } from "../../core/flow/port.ts";
import { type PortRange, portsOutside } from "../../core/flow/port-range.ts";
import { destinationOf, judge, servedPorts } from "../../core/serving/judge.ts";
import { isConfiguredServer } from "../../core/serving/server-ports.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import type { FactSources } from "./facts.ts";
import { type FailedTarget, portsOf, type TestedPort } from "./target-tests.ts";

interface Parts extends FactSources {
  readonly remaps: RemapRequests;
}

export class Drains {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** `earlier`: the instance's evacuations that are not undone, oldest first. */
  refusalOf(
    plan: DrainPlan,
    terms: DrainTerms,
    earlier: readonly EvacuationRecord[],
    failed: readonly FailedTarget[],
  ): Failure | undefined {
    const { cluster, inventory } = this.#parts;
    const waysOut = waysOutOf(plan, earlier);
    return drainRefusal(plan, terms, {
      earlier,
      instance: {
        connected: cluster.nodes.get(plan.source)?.connected === true,
        cordoned: cluster.inventory.cordoned.has(plan.source),
      },
      serverPorts: this.#serverPortsOf(plan.source, () => true),
      failedTests: failed.filter(({ instance }) => instance === plan.source),
      holderOf: (address) => inventory.address(address)?.instance,
      outlookOf: (move) => this.#outlookOf(move, plan, waysOut.get(move.address), failed),
    });
  }

  /** The ports that the targets must serve. A standby that resumes must serve those at which it listened before its drain. */
  portsToTest(plan: DrainPlan, { ignorePorts }: DrainTerms, earlier: readonly EvacuationRecord[]): TestedPort[] {
    const waysOut = waysOutOf(plan, earlier);
    const before = cordoningOf(earlier)?.drain?.serverPorts ?? [];
    const failovers = new Set(plan.undo && !plan.isInverse ? this.#failoversTo(plan) : []);
    return [...plan.moves, ...failovers].flatMap((move) => {
      const { ports, remap } = this.#previewOf(move, plan, waysOut.get(move.address));
      const { source, sourcePrivate, targetPrivate, edge } = remap;
      if (source === undefined || sourcePrivate === undefined || targetPrivate === undefined) return [];
      const target = { instance: move.target, destination: destinationOf(move.address, targetPrivate, edge) };
      const holder = { instance: source, destination: destinationOf(move.address, sourcePrivate, edge) };
      const needed = failovers.has(move) ? ports.filter((port) => before.includes(port)) : ports;
      return portsOutside(ignorePorts, needed).map((port) => ({ port, target, holder }));
    });
  }

  /** Passes the deadline to the open remaps. Returns what the first record of the evacuation stores about the drain. */
  async begin(
    order: EvacuationOrder,
    plan: EvacuationPlan,
    earlier: readonly EvacuationRecord[],
  ): Promise<Pick<EvacuationRecord, "drain">> {
    const { source, drain, undo, policy, requestedBy } = order;
    const { cluster, remaps } = this.#parts;
    // A remap refuses the order only if it is ending already, or has not begun to drain.
    await Promise.all(
      plan.underWay.map((remap) => {
        const cutOrder = drain ? cutOrderOf(remap, policy, drain, earlier) : shutdownCutOf(remap, order);
        return cutOrder && remaps.command(remap.id, cutOrder, requestedBy);
      }),
    );
    if (drain === undefined) return {};
    const changedCordon = cluster.inventory.cordoned.has(source) === (undo === true);
    // The remaps store the ports that matter only with clients.
    const serverPorts = undo ? [] : portsOutside(drain.ignorePorts, this.#serverPortsOf(source, isConfiguredServer));
    const ignorePorts = this.portsToIgnore(plan, drain);
    return { drain: { ignorePorts, serverPorts, changedCordon } };
  }

  /** The plan of a way back accepts that a target lacks ports which only the present holder serves. */
  portsToIgnore(plan: DrainPlan, { ignorePorts }: DrainTerms): PortRange[] {
    const accepted = isWayBack(plan)
      ? plan.moves.flatMap((move) => this.#outlookOf(move, plan, undefined).lacking)
      : [];
    return [...new Set([...ignorePorts, ...accepted])];
  }

  /** Restores the cordon if no address has moved. Returns the same object if it changes nothing. */
  async review(record: EvacuationRecord): Promise<EvacuationRecord> {
    if (record.drain === undefined || !hasChangedCordonInVain(record)) return record;
    const changed = await this.#parts.inventory.cordonInstance(record.source, record.undo === true, "coordinator");
    return changed.ok ? { ...record, drain: { ...record.drain, changedCordon: false } } : record;
  }

  /** The addresses that stay where they are, and for which the instance is a standby. */
  #failoversTo({ source, moves }: EvacuationPlan): PlannedMove[] {
    const { cluster } = this.#parts;
    const own = new Set([...cluster.heldBy(source), ...moves.map(({ address }) => address)]);
    return [...cluster.inventory.settings].flatMap(([address, { standbys }]) =>
      standbys?.includes(source) && !own.has(address) ? { address, target: source } : [],
    );
  }

  /** Empty until the agent has listed its servers. */
  #serverPortsOf(instance: string, counts: typeof isConfiguredServer): readonly Port[] {
    const { world, inventory } = this.#parts.cluster;
    const status = world.agents.get(instance)?.status;
    const own = inventory.nodes.get(instance)?.privateAddresses ?? [];
    return sortedPorts(own.flatMap((address) => servedPorts(status, { address, isPublic: false }, counts) ?? []));
  }

  #outlookOf(
    move: PlannedMove,
    plan: EvacuationPlan,
    wayOut: string | undefined,
    failed: readonly FailedTarget[] = [],
  ): MoveOutlook {
    const { ports, remap } = this.#previewOf(move, plan, wayOut);
    const { refusals, obstacle } = remap;
    const refusal =
      refusals[0] ??
      (obstacle && { code: "INSTANCE_DOWN" as const, message: obstacle.text, details: { next: obstacle.next } });
    if (remap.targetPrivate === undefined) return { refusal, lacking: [] };
    const destination = destinationOf(move.address, remap.targetPrivate, remap.edge);
    const target = portsOf(this.#parts.cluster, move.target, failed);
    const failedTests = target?.failedTests?.filter(({ address }) => address === destination.address) ?? [];
    return { refusal, lacking: judge(target, destination, ports).lacking, failedTests };
  }

  /** `wayOut`: the remap with which the address has left the target. The target must listen where it did then. */
  #previewOf(
    move: PlannedMove,
    { policy }: EvacuationPlan,
    wayOut: string | undefined,
  ): { readonly remap: ReturnType<RemapRequests["plan"]>; readonly ports: readonly Port[] } {
    const { cluster, remaps } = this.#parts;
    const remap = remaps.plan({ ...move, policy, requestedBy: "", idempotencyKey: "" });
    const before = wayOut === undefined ? undefined : cluster.remaps.get(wayOut)?.record.servedPorts;
    return { remap, ports: before ?? remap.servedPorts ?? [] };
  }
}

function isWayBack({ undo, isInverse }: DrainPlan): boolean {
  return undo === true || isInverse === true;
}

/** For a way back, the ids of the remaps with which the addresses have left, by address. */
function waysOutOf(plan: DrainPlan, earlier: readonly EvacuationRecord[]): ReadonlyMap<string, string> {
  const moves = isWayBack(plan) ? earlier.flatMap((one) => one.moves) : [];
  return new Map(moves.flatMap(({ address, remap }) => (remap === undefined ? [] : [[address, remap]])));
}
