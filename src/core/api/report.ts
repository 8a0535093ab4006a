/** How a remap has begun and ended, in the words and times that the command line and the console share. */
import { formatDuration } from "./duration.ts";
import { type EndKind, endKinds, type Remap, type RemapFlows } from "./remap.ts";
import { counted, formatCount } from "./units.ts";

type Ending = Pick<Remap, "phase" | "outcome" | "returned" | "flows" | "flowsUnknown" | "clients">;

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
  const { phase, returned, flows, flowsUnknown, clients } = remap;
  if (phase !== "completed") return "";
  return [
    flows.cut > 0 ? `, ${counted(flows.cut, "connection")} cut` : "",
    flows.lost > 0 || (flowsUnknown && returned === undefined) ? `, ${lostText(remap)} lost` : "",
    returned === undefined ? "" : `, the address went back because ${returned}`,
    clients?.unserved && returned === undefined ? `, clients are not served at ${clients.unserved.join(", ")}` : "",
  ].join("");
}

const endWords: Readonly<Record<EndKind, string>> = {
  closedByClient: "closed by the client",
  closedByServer: "closed by the server",
  resetByClient: "reset by the client",
  resetByServer: "reset by the server",
};

/** The connections that baton has not ended itself, of a remap or of a floating address's move. */
export type Closed = Pick<RemapFlows, "closed" | "ended" | "interrupted">;

/** Who ended the connections, and how. The rest are UDP flows, and connections whose end nobody has seen. No count is 0. */
export function endedParts({ closed, ended, interrupted = 0 }: Closed): [count: number, words: string][] {
  const stopped = Math.max(0, interrupted - (ended?.resetByServer ?? 0));
  // Agents up to version 0.6.0 count only the connections that ended when their server stopped.
  const others = ended && { ...ended, closedByServer: ended.closedByServer - stopped };
  const known = endKinds.map((kind): [number, string] => [others?.[kind] ?? 0, endWords[kind]]);
  known.push([stopped, "ended when the server stopped"]);
  const rest = known.reduce((left, [count]) => left - count, closed);
  known.push([rest, rest < closed ? "ended otherwise" : "ended"]);
  return known.filter(([count]) => count > 0);
}

export function endedTexts(closed: Closed): string[] {
  return endedParts(closed).map(([count, words]) => `${formatCount(count)} ${words}`);
}

/** @param fates what has become of the connections since */
export function survivalText(survived: number | undefined, fates: readonly string[]): string {
  const subject = survived === undefined ? "an unknown number of connections" : counted(survived, "connection");
  return `${subject} survived the move${fates.length > 0 ? `; then ${fates.join(", ")}` : ""}`;
}

/** A takeover precedes the remap with which a leader adopts it. */
export function startMsOf(remap: Pick<Remap, "takenOverAtMs" | "phaseAtMs">): number | undefined {
  return remap.takenOverAtMs ?? remap.phaseAtMs.preparing;
}

/** After a takeover the address has moved already, so the remap's switch says nothing about the outage. */
export function switchMsOf(remap: Pick<Remap, "takenOverAtMs" | "switchMs">): number | undefined {
  return remap.takenOverAtMs === undefined ? remap.switchMs : undefined;
}

type Served = Pick<Remap, "phase" | "target" | "clients" | "phaseAtMs" | "takenOverAtMs">;

/** When the target served its first client, or why it has not. Undefined until the switch is over. */
export function firstClientText({ phase, target, clients, phaseAtMs, takenOverAtMs }: Served): string | undefined {
  const atMs = clients?.firstServedAtMs;
  if (atMs !== undefined) {
    // json.ts would bring zod into the console's page.
    const time = new Date(atMs).toISOString();
    // Nobody has watched the clients between a takeover and its remap.
    if (takenOverAtMs !== undefined) return `served by ${target} at ${time} or earlier`;
    const sinceMs = Math.max(0, atMs - (phaseAtMs.switching ?? atMs));
    return `served by ${target} ${formatDuration(sinceMs)} after the switch, at ${time}`;
  }
  if (phase !== "draining" && phase !== "finalizing" && phase !== "completed") return undefined;
  if (clients === undefined) return `unknown, because ${target} has not reported its clients`;
  const until = phase === "completed" ? "before the remap ended" : "yet";
  if (clients.reached) return `none served by ${target} ${until}, although new clients have reached it`;
  return `none ${phase === "completed" ? "came" : "has come"} to ${target} ${until}`;
}
