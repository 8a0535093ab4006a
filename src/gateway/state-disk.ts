/**
 * The gateway's state on disk: a file with a whole state, and one with the changes since.
 *
 * A state with sixty thousand mappings takes a tenth of a second to write, and a change a millisecond.
 * The whole state is written again when the changes have become long.
 */
import { existsSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import type { DesiredStateOf } from "../cluster/rpc/codec/desired-state.ts";
import { desiredStateCodec } from "../cluster/rpc/codec/desired-state.ts";
import { encodeGatewayChange, GatewayChangeReader } from "../cluster/rpc/codec/gateway-change-codec.ts";
import { checkedContents, checkedRecord } from "../runtime/checked-records.ts";
import { appendToFile, inDiskQueue } from "../runtime/disk-queue.ts";
import { type FileContent, readStateFile, writeStateFile } from "../runtime/state-file.ts";

type Desired = DesiredStateOf<"gateway">;

const codec = desiredStateCodec("gateway");
const changesBytesMax = 1_048_576;

export class GatewayStateDisk {
  readonly #file: string;
  /** The newest state on disk; undefined if this process has written none. */
  #written: Desired | undefined;
  #changesBytes = 0;

  constructor(file: string) {
    this.#file = file;
  }

  get #changesFile(): string {
    return `${this.#file}.changes`;
  }

  async read(): Promise<FileContent<Desired>> {
    const content = await readStateFile(this.#file, codec);
    if (content.kind !== "found") return content;
    const bytes = await readFile(this.#changesFile).catch(() => Buffer.alloc(0));
    return { kind: "found", value: withChanges(content.value, bytes) };
  }

  /** Resolves when the state is on disk. */
  async write(desired: Desired): Promise<void> {
    const written = this.#written;
    // If this write fails, the next one must not rest on it.
    this.#written = undefined;
    const record = written === undefined ? undefined : recordOf(written, desired);
    if (record === undefined || this.#changesBytes + record.length > changesBytesMax) {
      await writeStateFile(this.#file, desired, codec);
      // Changes that a crash leaves behind rest on another state, and are skipped.
      await inDiskQueue(() => rm(this.#changesFile, { force: true }));
      this.#changesBytes = 0;
    } else {
      await inDiskQueue(() => appendToFile(this.#changesFile, [record]));
      this.#changesBytes += record.length;
    }
    this.#written = desired;
  }

  /** Merges the changes into the whole state. Version 0.1.0 reads only that file, and may be the next to start. */
  async merge(): Promise<void> {
    if (!existsSync(this.#changesFile)) return;
    const content = await this.read();
    this.#written = undefined;
    if (content.kind === "found") await this.write(content.value);
  }

  async remove(): Promise<void> {
    for (const file of [this.#file, this.#changesFile]) await rm(file, { force: true });
  }
}

/** Undefined if the change is so long that it has several parts. */
function recordOf(written: Desired, desired: Desired): Buffer | undefined {
  const content = encodeGatewayChange(written, desired);
  return content && checkedRecord(content);
}

/** Applies the changes that rest on the state. */
function withChanges(state: Desired, bytes: Buffer): Desired {
  const reader = new GatewayChangeReader();
  reader.reset(state);
  let newest = state;
  for (const content of checkedContents(bytes)) {
    const read = reader.decode(content);
    if (read.ok && read.value !== undefined) newest = read.value;
  }
  return newest;
}
