/** How a remap has begun and ended, in the words and times that the command line and the console share. */
import type { Remap } from "./remap.ts";
import { counted } from "./units.ts";

type Ending = Pick<Remap, "phase" | "outcome" | "returned" | "flows" | "flowsUnknown">;

/** What sets the end apart from a plain `completed` or `aborted`. */
export function endWord({ phase, outcome, returned }: Ending): string | undefined {
  if (outcome !== undefined && outcome !== phase) return outcome;
  return returned === undefined ? undefined : "returned";
}

export function phaseText(remap: Ending): string {
  const word = endWord(remap);
  return word === undefined ? remap.phase : `${remap.phase} (${word})`;
}

export function lostText({ flows, flowsUnknown }: Ending): string {
  return flowsUnknown ? "an unknown number of connections" : counted(flows.lost, "connection");
}

/** Follows {@link phaseText} in a line. Empty if the address has moved and no client was harmed. */
export function endNote(remap: Ending): string {
  const { phase, returned, flows, flowsUnknown } = remap;
  if (phase !== "completed") return "";
  return [
    flows.cut > 0 ? `, ${counted(flows.cut, "connection")} cut` : "",
    flows.lost > 0 || (flowsUnknown && returned === undefined) ? `, ${lostText(remap)} lost` : "",
    returned === undefined ? "" : `, the address went back because ${returned}`,
  ].join("");
}

/** A takeover precedes the remap with which a leader adopts it. */
export function startMsOf(remap: Pick<Remap, "takenOverAtMs" | "phaseAtMs">): number | undefined {
  return remap.takenOverAtMs ?? remap.phaseAtMs.preparing;
}

/** After a takeover the address has moved already, so the remap's switch says nothing about the outage. */
export function switchMsOf(remap: Pick<Remap, "takenOverAtMs" | "switchMs">): number | undefined {
  return remap.takenOverAtMs === undefined ? remap.switchMs : undefined;
}
