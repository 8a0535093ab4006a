/** Whether the holder of an address serves the ports that were served before its last move (SPEC R31). */

import type { FailingOutcome } from "../clients/judgement.ts";
import { sortedPorts } from "../flow/port.ts";
import type { ClientWatch } from "../node/clients.ts";
import { destinationOf, judge } from "../serving/judge.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { clientReportOf, unservedPorts } from "./client-evidence.ts";
import { watchOf } from "./clients.ts";
import type { RemapState } from "./record.ts";
import type { World } from "./world.ts";

const portsNamedMax = 5;

const troubles: Readonly<Record<FailingOutcome, { readonly what: string; readonly remedy: string }>> = {
  "at-source": { what: "still reach the old host", remedy: "let the switch pass this host's announcements" },
  refused: { what: "are refused", remedy: "start the server" },
  unanswered: { what: "get no answer", remedy: "check the firewall and the routes" },
};

/** Undefined if the address has been removed and added again since its last remap. */
function lastMove({ base, flipped: [last] }: AddressRemaps): RemapState | undefined {
  return last !== undefined && last.record.generation >= base.generation ? last : undefined;
}

/**
 * The watch that the holder keeps after the remap, while it lacks a listener or has clients that it does not serve. A holder
 * that serves all ports keeps no rules for that.
 */
export function lastingWatch(remaps: AddressRemaps, world: World): ClientWatch | undefined {
  const last = lastMove(remaps);
  if (last === undefined) return undefined;
  const { address, target, targetPrivate } = last.record;
  const watch = watchOf(last.record, remaps);
  const destination = destinationOf(address, targetPrivate, remaps.base.edge);
  const { lacking, late } = judge(world.agents.get(target)?.status, destination, watch.ports);
  return [lacking, late, unservedPorts(last, world)].some((ports) => ports.length > 0) ? watch : undefined;
}

/** What the clients of an address meet at the instance to which it has moved last. */
export function clientTroubles(instance: string, remaps: AddressRemaps, world: World): string[] {
  const last = lastMove(remaps);
  if (last?.record.target !== instance || clientReportOf(last.record, world) === undefined) return [];
  const { address, source } = last.record;
  const unserved = unservedPorts(last, world);
  return Object.entries(troubles).flatMap(([outcome, { what, remedy }]) => {
    const ports = sortedPorts(unserved.flatMap((one) => (one.outcome === outcome ? one.port : [])));
    if (ports.length === 0) return [];
    const more = ports.length > portsNamedMax ? ` and ${ports.length - portsNamedMax} more` : "";
    const named = `${ports.slice(0, portsNamedMax).join(", ")}${more}`;
    return `clients of ${address} ${what} at ${named} since the move from ${source}: ${remedy}, or move the address`;
  });
}
