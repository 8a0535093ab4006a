/** Plans the way back of an instance's addresses after its evacuation. */
import type { Evacuation, EvacuationPlan, EvacuationQuery } from "../api/evacuation.ts";
import { movesIn } from "../api/evacuation.ts";
import { accept, type Result, refuse } from "../api/result.ts";
import type { AddressView } from "../api/views.ts";
import { type IpAddress, sortedIpAddresses } from "../flow/address.ts";
import { impossible, type PlanFacts, queryRefusal } from "./plan.ts";

/**
 * `all`: the evacuations that the leader remembers, oldest first. An undo that is complete ends the claim of those before it,
 * so one that has failed can be repeated.
 */
export function planUndo(
  query: EvacuationQuery,
  all: readonly Evacuation[],
  facts: PlanFacts,
  addressOf: (address: IpAddress) => AddressView | undefined,
): Result<EvacuationPlan> {
  const { source, to, policy } = query;
  if (to.length > 0) return refuse("INVALID_ARGUMENT", `an undo moves addresses to ${source}, so it takes no targets`);
  const refusal = queryRefusal(query, facts);
  if (refusal !== undefined) return refusal;
  const undone = notUndone(all.filter((evacuation) => evacuation.source === source));
  const running = undone.find((one) => one.phase === "moving" && movesIn("waiting", one).length > 0);
  if (running !== undefined) {
    const next = `wait until it drains, or stop it: baton evacuations stop ${running.id}`;
    return impossible("ADDRESS_BUSY", `evacuation ${running.id} is still moving addresses away from ${source}`, next);
  }
  // The plan would leave out an address that is still here, and its remap would take it away after the undo.
  const leaving = undone
    .flatMap((one) => movesIn("switching", one))
    .find(({ address, adopted }) => !adopted && addressOf(address)?.instance === source);
  if (leaving !== undefined) {
    const next = `wait until it drains, or abort it: baton remaps abort ${leaving.remap}`;
    return impossible(
      "ADDRESS_BUSY",
      `remap ${leaving.remap} is still moving ${leaving.address} away from ${source}`,
      next,
    );
  }
  const moves = movedBy(undone)
    .filter((address) => (addressOf(address)?.instance ?? source) !== source)
    .map((address) => ({ address, target: source }));
  if (moves.length > 0 && !facts.instances.some(({ name, connected }) => name === source && connected))
    return impossible("INSTANCE_DOWN", `the agent of ${source} is not connected`, "start it, and try again");
  return accept({ source, policy, moves, underWay: [], emptied: [], undo: true });
}

/** Those of one instance's evacuations, oldest first, that an undo would take back. */
export function notUndone<E extends Undoable>(own: readonly E[]): readonly E[] {
  // An inverse takes back only the drains that it names.
  const inverted = new Set(own.flatMap((one) => (one.undo && hasMovedAll(one) ? (one.inverseOf ?? []) : [])));
  const last = own.findLastIndex((one) => one.undo && hasMovedAll(one) && one.inverseOf === undefined);
  return own.slice(last + 1).filter(({ undo, id }) => undo !== true && !inverted.has(id));
}

type Undoable = Evacuation & { readonly inverseOf?: readonly string[] };

export function hasMovedAll(evacuation: Evacuation): boolean {
  const { phase } = evacuation;
  return (phase === "completed" || phase === "draining") && movesIn("failed", evacuation).length === 0;
}

export function movedBy(evacuations: readonly Evacuation[]): readonly IpAddress[] {
  const started = evacuations.flatMap(({ moves }) =>
    moves.filter(({ remap, adopted }) => remap !== undefined && !adopted),
  );
  return sortedIpAddresses(new Set(started.map(({ address }) => address)));
}
