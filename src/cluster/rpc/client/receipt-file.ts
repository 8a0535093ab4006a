/**
 * A node's receipts, in memory and on its disk. New receipts are appended to the file, without letting anybody wait. The
 * first write of a process replaces the file, and so does a write after the file has grown to twice its size.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ReceiptBook, type Receipts } from "../../../core/node/receipts.ts";
import { checkedContents, checkedRecord } from "../../../runtime/checked-records.ts";
import { appendToFile, inDiskQueue, replaceFile } from "../../../runtime/disk-queue.ts";
import { KeptState } from "../../../runtime/kept-state.ts";
import type { Logger } from "../../../runtime/log.ts";
import { decodeReceipts, encodeReceipts } from "../codec/receipt-codec.ts";

const appendedBytesMin = 1_048_576;

export const receiptFileIn = (stateDirectory: string): string => join(stateDirectory, "receipts");

export class ReceiptFile extends ReceiptBook implements AsyncDisposable {
  readonly #file: string;
  readonly #kept: KeptState<number>;
  /** Addresses whose newest receipts are not in the file. */
  #unwritten = new Set<string>();
  /** Bytes that may still be appended. At 0 or below, the next write replaces the file. */
  #roomBytes = 0;
  #resets = 0;
  #changes = 0;

  /** A file that is missing or can't be read counts as empty: the leader then sends all receipts again. */
  constructor(stateDirectory: string, log: Logger) {
    super();
    this.#file = receiptFileIn(stateDirectory);
    const onError = (error: unknown): void =>
      log.warn({ error, file: this.#file }, "could not use the receipts on disk");
    this.#kept = new KeptState({ write: () => inDiskQueue(() => this.#write()), onError });
    try {
      for (const content of checkedContents(readFileSync(this.#file))) super.add(decodeReceipts(content));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") onError(error);
    }
  }

  override add(part: Receipts): void {
    super.add(part);
    if (part.reset) {
      this.#resets++;
      this.#roomBytes = 0;
    }
    for (const { address } of part.receipts) this.#unwritten.add(address);
    if (!part.more) this.#kept.keep(++this.#changes);
  }

  /** Resolves when the newest receipts are on disk, or their write has failed. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#kept[Symbol.asyncDispose]();
  }

  async #write(): Promise<void> {
    const roomBytes = this.#roomBytes;
    const resets = this.#resets;
    const appends = this.#roomBytes > 0;
    const parts = this.parts(appends ? this.#unwritten : undefined);
    this.#unwritten = new Set();
    // If this write fails, the next one must not rest on it.
    this.#roomBytes = 0;
    let bytes = 0;
    function* records(): Generator<Buffer> {
      for (const part of parts) {
        const record = checkedRecord(encodeReceipts(part));
        bytes += record.length;
        yield record;
      }
    }
    await (appends ? appendToFile : replaceFile)(this.#file, records());
    if (resets === this.#resets) this.#roomBytes = appends ? roomBytes - bytes : Math.max(bytes, appendedBytesMin);
  }
}
