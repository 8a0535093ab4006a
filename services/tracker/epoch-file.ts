/** Stores the newest epoch that a tracker knows in a file, which the tracker uses while NATS is unreachable. */
import { decodeEpoch, encodeEpoch } from "../../src/cluster/bus/epoch-record.ts";
import type { Assignment } from "../../src/core/placement/assignment.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { type FileCodec, readStateFile, writeStateFile } from "../../src/runtime/state-file.ts";

export class EpochFile {
  readonly #path: string;
  readonly #codec: FileCodec<Assignment>;
  readonly #log: Logger;

  constructor(path: string, shards: number, log: Logger) {
    this.#path = path;
    this.#log = log;
    this.#codec = {
      encode: (assignment) => encodeEpoch(assignment, "file"),
      decode: (bytes) => decodeEpoch(statedEpoch(bytes), bytes, shards),
    };
  }

  /** Undefined if there is no file or it can't be read. */
  async read(): Promise<Assignment | undefined> {
    const content = await readStateFile(this.#path, this.#codec);
    if (content.kind === "damaged") this.#log.warn({ reason: content.message }, "can't read the stored epoch");
    return content.kind === "found" ? content.value : undefined;
  }

  /** Only logs a failed write, because the file matters only for a restart without NATS. */
  async write(assignment: Assignment): Promise<void> {
    try {
      await writeStateFile(this.#path, assignment, this.#codec);
    } catch (error) {
      this.#log.error({ error }, "can't write the epoch to the disk");
    }
  }
}

/** The number in the record itself, because a file has no key that names it. */
function statedEpoch(bytes: Uint8Array): bigint {
  try {
    const { epoch } = JSON.parse(Buffer.from(bytes).toString("utf8")) as { epoch?: unknown };
    return typeof epoch === "number" && Number.isSafeInteger(epoch) ? BigInt(epoch) : 0n;
  } catch {
    return 0n;
  }
}
