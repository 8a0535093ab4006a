/** Says why an address that must fail over is still at its holder (SPEC W17). */
import type { Explanation } from "../api/cause.ts";
import type { RemapRecord } from "../remap/record.ts";
import type { Guarded } from "./guarded.ts";

const textCharactersMax = 2_000;

/** `records`: the remembered remaps of the address. They are stored, so a new leader gives the same answer. */
export function abortedFailover(
  { address, holder }: Guarded,
  records: readonly RemapRecord[],
): Explanation | undefined {
  const aborts = records.flatMap(({ id, target, failover, sourceGeneration, phase, phaseAtMs }) =>
    failover !== undefined &&
    sourceGeneration === holder.generation &&
    "why" in phase &&
    phase.why.code !== "ABORTED_BY_OPERATOR"
      ? { id, target, reason: failover.reason, why: phase.why.message, atMs: phaseAtMs.aborting ?? 0 }
      : [],
  );
  const last = aborts.toSorted((a, b) => a.atMs - b.atMs).at(-1);
  if (last === undefined) return undefined;
  const text = `${address} must fail over, because ${last.reason}, but the failover ${last.id} to ${last.target} has aborted: ${last.why}`;
  return { cause: "failover-aborted", text: text.slice(0, textCharactersMax) };
}
