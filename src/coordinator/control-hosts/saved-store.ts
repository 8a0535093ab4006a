/** All streams of the store, in a directory of the host that moves it. */
import { mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { NatsConnection } from "nats";
import { z } from "zod";
import { BusError } from "../../cluster/bus/bus.ts";
import { withoutSpareRoom } from "../../cluster/bus/history-size.ts";
import { translated } from "../../cluster/bus/nats-fault.ts";
import { roomTrialStream } from "../../cluster/bus/stream-room.ts";
import { restoreStream, savedStreamSchema, saveStream, streamNames } from "../../cluster/bus/stream-snapshot.ts";
import { inDiskQueue, removeFolder, replaceFile } from "../../runtime/disk-queue.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";

const requestTimeoutMs = 10_000;
const restoredAtOnce = 8;

const contentsSchema = z.object({
  /** Of the store that gets the streams. */
  generation: z.int(),
  streams: z.array(savedStreamSchema),
});

export function savedStoreBeside(authorityFile: string): string {
  return join(dirname(authorityFile), "saved-store");
}

interface RestoreTarget {
  readonly generation: number;
  readonly replicas: number;
}

export class SavedStore {
  readonly #directory: string;
  #contents: z.infer<typeof contentsSchema> | undefined;
  #restored = { generation: 0, names: new Set<string>() };

  constructor(directory: string) {
    this.#directory = directory;
    const text = readDurableFile(this.#contentsFile);
    this.#contents = text ? contentsSchema.parse(JSON.parse(text)) : undefined;
  }

  /** The generation that waits for the streams. Undefined: nothing is saved. */
  get generation(): number | undefined {
    return this.#contents?.generation;
  }

  /** Throws BusError, also if somebody has written to a stream meanwhile. */
  async save(connection: NatsConnection, generation: number, signal: AbortSignal): Promise<void> {
    await this.discard();
    await inDiskQueue(() => mkdir(this.#directory, { recursive: true, mode: 0o700 }));
    const streams: z.infer<typeof savedStreamSchema>[] = [];
    for (const name of await streamNames(connection, signal)) {
      if (name === roomTrialStream) continue;
      const { config, state } = await saveStream(connection, name, this.#fileOf(name), signal);
      // The new servers may have smaller disks. The coordinators raise the limit again when they connect.
      streams.push({ config: withoutSpareRoom(config, Number(state["bytes"])), state });
    }
    const manager = await managerOf(connection);
    for (const { config, state } of streams) {
      const now = await translated(`read the state of the stream ${config.name}`, manager.info(config.name));
      if (now.state.last_seq !== state.last_seq)
        throw new BusError(`the stream ${config.name} changed while it was saved`);
    }
    await inDiskQueue(() => replaceFile(this.#contentsFile, JSON.stringify({ generation, streams })));
    this.#contents = { generation, streams };
  }

  /** Number of streams that the newest generation has taken. */
  get restoredCount(): number {
    return this.#restored.names.size;
  }

  /** Continues an earlier attempt for the same generation, and replaces what that has left incomplete. Throws BusError. */
  async restore(
    connection: NatsConnection,
    { generation, replicas }: RestoreTarget,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#restored.generation !== generation) this.#restored = { generation, names: new Set() };
    const { names } = this.#restored;
    const manager = await managerOf(connection);
    const existing = await streamNames(connection, signal);
    for (const name of names) if (!existing.includes(name)) names.delete(name);
    for (const name of existing)
      if (!names.has(name)) await translated(`remove the incomplete stream ${name}`, manager.delete(name));
    // Each stream mostly waits for the election of its leader.
    const streams = (this.#contents?.streams ?? []).filter(({ config }) => !names.has(config.name));
    for (let first = 0; first < streams.length; first += restoredAtOnce) {
      const restores = streams.slice(first, first + restoredAtOnce).map(async (saved) => {
        await restoreStream(connection, { saved, file: this.#fileOf(saved.config.name), replicas }, signal);
        names.add(saved.config.name);
      });
      for (const outcome of await Promise.allSettled(restores)) if (outcome.status === "rejected") throw outcome.reason;
    }
  }

  /** A server may have crashed since it took a stream. Throws BusError, and the next attempt restores that stream again. */
  async verify(connection: NatsConnection): Promise<void> {
    const manager = await managerOf(connection);
    for (const { config, state } of this.#contents?.streams ?? []) {
      const now = await translated(`read the state of the stream ${config.name}`, manager.info(config.name));
      if (state.messages === 0 || now.state.last_seq >= state.last_seq) continue;
      this.#restored.names.delete(config.name);
      throw new BusError(`the stream ${config.name} lacks messages after its restore`);
    }
  }

  /** After a crash, the streams must not be restored over a store that has been open since. */
  async discard(): Promise<void> {
    if (this.#contents !== undefined) await inDiskQueue(() => replaceFile(this.#contentsFile, ""));
    this.#contents = undefined;
    this.#restored.names.clear();
    await inDiskQueue(() => removeFolder(this.#directory));
  }

  get #contentsFile(): string {
    return join(this.#directory, "contents.json");
  }

  #fileOf(stream: string): string {
    return join(this.#directory, `${encodeURIComponent(stream)}.snapshot`);
  }
}

async function managerOf(connection: NatsConnection) {
  return (await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false })).streams;
}
