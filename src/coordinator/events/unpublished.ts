/**
 * Finds what a crashed leader stored but did not publish: ends of remaps, and actions of operators. The streams show
 * what is missing.
 *
 * Only the newest of each are checked, which is far more than a leader normally has in its queue when it dies. Open
 * remaps need no check, because every new leader publishes their current phase again.
 */
import type { Bus } from "../../cluster/bus/bus.ts";
import type { EndedRemap, StoredAudit } from "../dependencies.ts";
import { auditStreamName, remapStreamName, remapSubject } from "./remap-feed.ts";

type StreamReader = Pick<Bus, "lastSequence" | "messageAt" | "streamRange">;

const remapsCheckedMax = 100;
const auditsCheckedMax = 100;
/** Number of newest audit messages that are searched. */
const auditMessagesReadMax = 1_000n;

/** Returns those of the ended remaps (oldest first) whose end was not published. Throws {@link BusError}. */
export async function unpublishedEnds(
  bus: StreamReader,
  ended: readonly EndedRemap[],
  signal: AbortSignal,
): Promise<readonly EndedRemap[]> {
  const missing: EndedRemap[] = [];
  for (const candidate of ended.slice(-remapsCheckedMax)) {
    const { id, phase } = candidate.remap;
    const sequence = await bus.lastSequence(remapStreamName, remapSubject(id), signal);
    const last = sequence === 0n ? undefined : await bus.messageAt(remapStreamName, sequence, signal);
    if (last === undefined || fieldOf(last.data, "phase") !== phase) missing.push(candidate);
  }
  return missing;
}

/** Returns those of the actions (oldest first) that were not published. Throws {@link BusError}. */
export async function unpublishedAudits(
  bus: StreamReader,
  audits: readonly StoredAudit[],
  signal: AbortSignal,
): Promise<readonly StoredAudit[]> {
  const missing = new Map(audits.slice(-auditsCheckedMax).map((audit) => [audit.key, audit]));
  if (missing.size === 0) return [];
  const { first, last } = await bus.streamRange(auditStreamName, signal);
  const oldest = first > last - auditMessagesReadMax ? first : last - auditMessagesReadMax + 1n;
  for (let sequence = last; sequence >= oldest && missing.size > 0; sequence--) {
    const message = await bus.messageAt(auditStreamName, sequence, signal);
    if (message !== undefined) missing.delete(fieldOf(message.data, "record"));
  }
  return [...missing.values()];
}

/** Undefined if the message has no such text field; another version may have written it. */
function fieldOf(data: Uint8Array, field: string): string | undefined {
  try {
    const value = (JSON.parse(new TextDecoder().decode(data)) as Readonly<Record<string, unknown>> | null)?.[field];
    return typeof value === "string" ? value : undefined;
  } catch {
    return undefined;
  }
}
