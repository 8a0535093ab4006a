/** The remaps of a group of addresses flip only when all have prepared, and abort if one of them does before that. */
import type { BatonError } from "../api/error.ts";
import type { Wait } from "./record.ts";
import type { View } from "./waits.ts";

const causeCharactersMax = 1_000;

export function companionWaits({ companions = [] }: View): Wait[] {
  const late = companions.find(({ record }) => record.phase.kind === "preparing")?.record;
  if (late === undefined) return [];
  return [{ node: late.target, what: `to be ready for ${late.address}, which is in the same group`, kind: "group" }];
}

export function companionError({ companions = [] }: View): BatonError | undefined {
  for (const { record } of companions) {
    const { phase, id, address } = record;
    if (phase.kind !== "aborting" && phase.kind !== "aborted") continue;
    const cause = phase.why.message.slice(0, causeCharactersMax);
    return { code: phase.why.code, message: `${address} is in the same group, and remap ${id} was aborted: ${cause}` };
  }
  return undefined;
}
