/**
 * Reads ended remaps from the stream of remaps, newest first: the leader itself remembers only the newest of them.
 */

import type { Bus } from "../../cluster/bus/bus.ts";
import type { Remap } from "../../core/api/remap.ts";
import { remapMessage, remapOfMessage } from "../../core/api/remap-json.ts";
import type { Page, RemapQuery } from "../../core/api/requests.ts";
import { parseIpAddress } from "../../core/flow/address.ts";
import { remapStreamName, remapSubject } from "./remap-feed.ts";

const tokenForm = /^history(?:\.(\d{1,19}))?$/;
/** Other texts are no ids, and may not be valid in a subject. */
const idForm = /^[\w-]+$/;
/** Messages that are read at the same time. */
const readAtOnce = 64;
/** Maximum number of messages that are read for one page. A remap has about seven, of which only the last one counts. */
const readMax = 4_096;

export function isHistoryToken(token: string): boolean {
  return tokenForm.test(token);
}

/** Token of the page that begins before this message; undefined: with the newest message. */
export function historyToken(sequence: bigint | undefined): string {
  return sequence === undefined ? "history" : `history.${sequence}`;
}

/** `known`: remaps that earlier pages contain. Throws {@link BusError}. */
export async function remapHistory(
  bus: Pick<Bus, "streamRange" | "messageAt">,
  { address, pageSize, pageToken }: RemapQuery,
  known: (id: string) => boolean,
  signal: AbortSignal,
): Promise<Page<Remap>> {
  const { first, last } = await bus.streamRange(remapStreamName, signal);
  const given = tokenForm.exec(pageToken)?.[1];
  let before = given === undefined ? last + 1n : BigInt(given);
  const items: Remap[] = [];
  for (let read = 0; read < readMax && before > first && items.length < pageSize; read += readAtOnce) {
    const sequences = Array.from({ length: readAtOnce }, (_, index) => before - 1n - BigInt(index)).filter(
      (sequence) => sequence >= first,
    );
    const messages = await Promise.all(sequences.map((at) => bus.messageAt(remapStreamName, at, signal)));
    for (const [index, message] of messages.entries()) {
      before = sequences[index] ?? before;
      const remap = message === undefined ? undefined : endedRemap(message.data);
      if (remap === undefined || known(remap.id) || (address !== undefined && remap.address !== address)) continue;
      items.push(remap);
      if (items.length === pageSize) break;
    }
  }
  return { items, nextPageToken: before > first ? historyToken(before) : "" };
}

/** Undefined if the stream does not have the end of this remap. Throws {@link BusError}. */
export async function remapInHistory(
  bus: Pick<Bus, "lastSequence" | "messageAt">,
  id: string,
  signal: AbortSignal,
): Promise<Remap | undefined> {
  const sequence = idForm.test(id) ? await bus.lastSequence(remapStreamName, remapSubject(id), signal) : 0n;
  const message = sequence === 0n ? undefined : await bus.messageAt(remapStreamName, sequence, signal);
  return message === undefined ? undefined : endedRemap(message.data);
}

/** Undefined if the message is about another phase, or can't be read. */
function endedRemap(data: Uint8Array): Remap | undefined {
  const text = new TextDecoder().decode(data);
  if (!/"phase":"(?:completed|aborted)"/.test(text)) return undefined;
  try {
    const parsed = remapMessage.safeParse(JSON.parse(text));
    return parsed.success ? remapOfMessage(parsed.data, parseIpAddress) : undefined;
  } catch {
    return undefined;
  }
}
