/**
 * Cuts the events that contain certain texts out of a batch, without decoding the others. A search of the history spends
 * nearly all of its time on events that it does not want. Pure.
 */

const batchStart = '{"events":[';
const batchEnd = "}]}";
/** An event has no object within it, and JSON escapes the quotes within a text. */
const eventStart = '{"event":"';
/** Begins with a letter that other events hardly have, which makes the search for it five times as fast. */
const gapText = 'gap"';
/** A regular expression needs a copy of the batch, but then reads it only once. */
const separateSearchesMax = 3;

/** A batch that is not written as agents write it stays whole. */
export class BatchExcerpt {
  readonly #texts: readonly Buffer[] | undefined;
  readonly #pattern: RegExp;

  constructor(texts: readonly string[]) {
    const all = [gapText, ...texts].map((text) => Buffer.from(text));
    this.#texts = all.length <= separateSearchesMax ? all : undefined;
    this.#pattern = new RegExp(all.map((text) => text.toString("latin1").replace(/\W/g, "\\$&")).join("|"), "g");
  }

  /** False if the excerpt would be empty. */
  mayHaveEvents(batch: Uint8Array): boolean {
    const bytes = bufferOf(batch);
    if (!isRegular(bytes)) return true;
    return this.#texts?.some((text) => bytes.includes(text)) ?? bytes.toString("latin1").search(this.#pattern) >= 0;
  }

  /** Returns a batch with the gaps, and the events that contain one of the texts. It may have further events. */
  of(batch: Uint8Array): string {
    const bytes = bufferOf(batch);
    if (!isRegular(bytes)) return bytes.toString();
    // One character for each byte, so that positions in the text are positions in the bytes.
    const text = bytes.toString("latin1");
    const events: string[] = [];
    const wanted = this.#pattern;
    wanted.lastIndex = batchStart.length;
    for (let found = wanted.exec(text); found !== null; found = wanted.exec(text)) {
      const next = text.indexOf(`,${eventStart}`, found.index);
      const end = next < 0 ? text.length - "]}".length : next;
      events.push(bytes.toString("utf8", text.lastIndexOf(eventStart, found.index), end));
      wanted.lastIndex = next < 0 ? text.length + 1 : next + 1;
    }
    return `${batchStart}${events.join(",")}]}`;
  }
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}

function isRegular(bytes: Buffer): boolean {
  return hasAt(bytes, 0, batchStart + eventStart) && hasAt(bytes, bytes.length - batchEnd.length, batchEnd);
}

function hasAt(bytes: Buffer, at: number, text: string): boolean {
  for (let index = 0; index < text.length; index++) if (bytes[at + index] !== text.charCodeAt(index)) return false;
  return true;
}
