/**
 * A tracker's database on LevelDB.
 *
 * A commit stores the messages as received, together with the resulting position, in one batch, so a crash loses both
 * or neither. From time to time the whole table is stored as a checkpoint, and the messages before it are deleted. A
 * reported flow thus costs its share of a message instead of a row of its own. Batches are not synced one by one: after
 * a power failure, the lost messages are applied again from the stream.
 *
 * After a failed write, only {@link FlowStore.reopen} reveals what the disk holds. All failures of the database are
 * {@link DatabaseFault}s.
 */
import { randomBytes } from "node:crypto";
import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import type { ShardRow } from "../core/placement/peers.ts";
import { systemClock } from "../runtime/clock.ts";
import { Permits } from "../runtime/permits.ts";
import { isCheckpointDue, PageReader, pagesOf, putDirections, takeDirections } from "./checkpoint.ts";
import { DatabaseFault, storeFault } from "./database-fault.ts";
import { applyMessage } from "./message.ts";
import {
  type Checkpoint,
  decodeMessage,
  decodePosition,
  earlierMessages,
  encodeMessage,
  encodePosition,
  type KeyRange,
  laterMessages,
  messageKey,
  type Position,
  pageKey,
  pagesOfCheckpoint,
  pagesOfOthers,
  positionKey,
  RecordFault,
  readKey,
  rowKinds,
  seal,
  sequenceOfKey,
  shardRange,
  unseal,
} from "./record.ts";
import { ShardTable } from "./table.ts";

export interface StoredShard {
  readonly table: ShardTable;
  /** Undefined: nothing was stored yet. */
  readonly position: Position | undefined;
}

/** A message as the stream holds it. */
export interface StoredMessage {
  readonly sequence: bigint;
  readonly data: Uint8Array;
}

/** The messages stored since a shard's checkpoint. */
interface ShardLog {
  readonly checkpoint: Checkpoint;
  /** Sequence of the last message. */
  sequence: bigint;
  bytes: number;
}

const directoryMode = 0o700;
/** Limits of one read or write while a shard is loaded or its checkpoint is stored. */
const partRowsMax = 2_000;
const partBytesMax = 262_144;
/** A write is small, and does not wait for a flush. So even a slow disk needs a small part of this time. */
const overdueMs = 3_000;
/** A write to a stalled disk keeps a thread of libuv's pool. LevelDB runs one write at a time anyway. */
const writesAtOnceMax = 2;

type PutRow = { type: "put"; key: Buffer; value: Buffer };

export class FlowStore implements AsyncDisposable {
  readonly #directory: string;
  readonly #logs = new Map<number, ShardLog>();
  /** The writes that have not returned, oldest first. */
  readonly #writes = new Set<{ readonly beganMs: number }>();
  readonly #permits = new Permits(writesAtOnceMax);
  #db: Level<Buffer, Buffer> | undefined;

  /** Call {@link reopen} before any other method. */
  constructor(directory: string) {
    this.#directory = directory;
  }

  static async open(directory: string): Promise<FlowStore> {
    const store = new FlowStore(directory);
    await store.reopen();
    return store;
  }

  /** A write has not returned for seconds. The writes of all shards wait for it. */
  get isOverdue(): boolean {
    const [oldest] = this.#writes;
    return oldest !== undefined && systemClock.monotonicMs() - oldest.beganMs >= overdueMs;
  }

  /** Opens the database, or closes and opens it again, with the content of the disk. */
  async reopen(): Promise<void> {
    await this.#close();
    this.#logs.clear();
    let db: Level<Buffer, Buffer> | undefined;
    try {
      await mkdir(this.#directory, { recursive: true, mode: directoryMode });
      await checkHead(this.#directory);
      db = new Level(this.#directory, { keyEncoding: "buffer", valueEncoding: "buffer" });
      await db.open();
      await checkLog(this.#directory);
    } catch (error) {
      await db?.close();
      throw storeFault(this.#directory, error);
    }
    this.#db = db;
  }

  /** Deletes the database and creates an empty one. */
  async discard(): Promise<void> {
    await this.#close();
    await rm(this.#directory, { recursive: true, force: true });
    await this.reopen();
  }

  /**
   * Throws a {@link RecordFault} if a row is damaged or missing. The shard then has to be deleted with {@link wipe}.
   */
  async load(shard: number): Promise<StoredShard> {
    this.#logs.delete(shard);
    return await this.#use(async (db) => {
      const key = positionKey(shard);
      const stored = await db.get(key);
      if (stored === undefined) {
        // Rows without a position are left over from an interrupted transfer.
        await this.#inTurn(() => db.clear(shardRange(shard)));
        return { table: new ShardTable(), position: undefined };
      }
      const { position, checkpoint } = decodePosition(unseal(key, stored));
      const table = await readPages(db, shard, checkpoint);
      const bytes = await replay(db, shard, table);
      if (table.sequence !== position.sequence)
        throw new RecordFault(`the stored messages end at ${table.sequence} instead of ${position.sequence}`);
      await this.#clear(db, shard, checkpoint);
      this.#logs.set(shard, { checkpoint, sequence: position.sequence, bytes });
      return { table, position };
    });
  }

  /**
   * Stores the messages applied since the last commit or checkpoint, and the position after them, in one batch. The
   * shard must have a checkpoint. Returns true if a new checkpoint is due before further messages are applied.
   */
  async commit(
    shard: number,
    table: ShardTable,
    messages: readonly StoredMessage[],
    position: Position,
  ): Promise<boolean> {
    const log = this.#logs.get(shard);
    if (log === undefined) throw new Error(`shard ${shard} has no checkpoint to which messages could be added`);
    await this.#use(async (db) => {
      const rows = messages.map(({ sequence, data }, n): PutRow => {
        const value = encodeMessage(messages[n - 1]?.sequence ?? log.sequence, data);
        return put(messageKey(shard, sequence), value);
      });
      await this.#timed(() => db.batch([...rows, put(positionKey(shard), encodePosition(position, log.checkpoint))]));
    });
    log.sequence = position.sequence;
    for (const { data } of messages) log.bytes += data.length;
    return isCheckpointDue(log.bytes, table.size);
  }

  /**
   * Stores the whole table and its position, then deletes the messages up to it. The table must not change meanwhile.
   */
  async checkpoint(shard: number, table: ShardTable, position: Position): Promise<void> {
    const id = randomBytes(8).readBigUInt64BE();
    await this.#use(async (db) => {
      let pages = 0;
      let part: PutRow[] = [];
      let bytes = 0;
      for (const page of pagesOf(table)) {
        const directions = takeDirections(page);
        if (directions?.some((bits) => bits !== 0))
          part.push(put(pageKey(shard, id, pages, rowKinds.directions), directions));
        part.push(put(pageKey(shard, id, pages++), page));
        bytes += page.length;
        if (bytes < partBytesMax) continue;
        await this.#timed(() => db.batch(part));
        part = [];
        bytes = 0;
      }
      const checkpoint = { id, sequence: position.sequence, pages };
      await this.#timed(() => db.batch([...part, put(positionKey(shard), encodePosition(position, checkpoint))]));
      await this.#clear(db, shard, checkpoint);
      this.#logs.set(shard, { checkpoint, sequence: position.sequence, bytes: 0 });
    });
  }

  /** Shards of which at least one row is stored. */
  async shards(): Promise<number[]> {
    return await this.#use(async (db) => {
      const found: number[] = [];
      for (let from = 0; ;) {
        const [key] = await db.keys({ gte: shardRange(from).gte, limit: 1 }).all();
        if (key === undefined) return found;
        const { shard } = readKey(key);
        found.push(shard);
        from = shard + 1;
      }
    });
  }

  /** All rows of a shard as of one moment, in parts of about `partBytes`, for another tracker. */
  async *rows(shard: number, partBytes: number): AsyncGenerator<ShardRow[], void, undefined> {
    if (this.#db === undefined) throw notOpen(this.#directory);
    let part: ShardRow[] = [];
    let bytes = 0;
    try {
      for await (const [key, value] of this.#db.iterator(shardRange(shard))) {
        part.push({ key, value });
        bytes += key.length + value.length;
        if (bytes < partBytes) continue;
        yield part;
        part = [];
        bytes = 0;
      }
    } catch (error) {
      throw storeFault(this.#directory, error);
    }
    yield part;
  }

  /**
   * Replaces the stored shard by rows of another tracker's database. The position is written last; without it the shard
   * counts as not stored. Throws a {@link RecordFault} if rows belong to another shard or the position is missing.
   */
  async takeOver(shard: number, parts: AsyncIterable<readonly ShardRow[]>): Promise<void> {
    await this.wipe(shard);
    let position: PutRow | undefined;
    for await (const part of parts) {
      const rows: PutRow[] = [];
      for (const row of part) {
        const { shard: of, kind } = readKey(row.key);
        if (of !== shard) throw new RecordFault(`received a row of shard ${of} instead of ${shard}`);
        const copied: PutRow = { type: "put", ...row };
        if (kind === rowKinds.position) {
          // Detects another version before the remaining rows are transferred.
          decodePosition(unseal(row.key, row.value));
          position = copied;
        } else rows.push(copied);
      }
      await this.#use((db) => this.#timed(() => db.batch(rows)));
    }
    if (position === undefined) throw new RecordFault(`received shard ${shard} without a position`);
    const last = position;
    await this.#use((db) => this.#timed(() => db.batch([last])));
  }

  async wipe(shard: number): Promise<void> {
    this.#logs.delete(shard);
    await this.#use((db) => this.#inTurn(() => db.clear(shardRange(shard))));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#close();
  }

  /**
   * Deletes the messages that the checkpoint includes, and the pages of all other checkpoints, which may be left from a
   * crash.
   */
  async #clear(db: Level<Buffer, Buffer>, shard: number, { id, sequence }: Checkpoint): Promise<void> {
    for (const range of [earlierMessages(shard, sequence), ...pagesOfOthers(shard, id)])
      await this.#inTurn(() => db.clear(range));
  }

  async #timed(work: () => Promise<void>): Promise<void> {
    const write = { beganMs: systemClock.monotonicMs() };
    this.#writes.add(write);
    await this.#inTurn(work).finally(() => this.#writes.delete(write));
  }

  async #inTurn(work: () => Promise<void>): Promise<void> {
    using _permit = await this.#permits.take(new AbortController().signal);
    await work();
  }

  async #close(): Promise<void> {
    const db = this.#db;
    this.#db = undefined;
    // The writes that wait for their turn come first.
    await this.#inTurn(async () => await db?.close());
  }

  async #use<T>(work: (db: Level<Buffer, Buffer>) => Promise<T>): Promise<T> {
    if (this.#db === undefined) throw notOpen(this.#directory);
    try {
      return await work(this.#db);
    } catch (error) {
      throw error instanceof RecordFault ? error : storeFault(this.#directory, error);
    }
  }
}

function notOpen(directory: string): DatabaseFault {
  return new DatabaseFault("failed", `${directory}: the database is not open`);
}

/** Without the file CURRENT, LevelDB would create a new database and still replay the last log of the old one. */
async function checkHead(directory: string): Promise<void> {
  const names = await readdir(directory);
  if (names.includes("CURRENT") || !names.some((name) => /^\d+\.(?:log|ldb)$|^MANIFEST-/.test(name))) return;
  throw damage("the directory has tables or logs, but no file CURRENT");
}

/** LevelDB skips batches that it can't read, and reports this only in its own log. */
async function checkLog(directory: string): Promise<void> {
  if (!(await readdir(directory)).includes("LOG")) return;
  const [loss] = /\S+: dropping \d+ bytes; .*/.exec(await readFile(join(directory, "LOG"), "utf8")) ?? [];
  if (loss !== undefined) throw damage(loss);
}

function damage(message: string): Error {
  return Object.assign(new Error(message), { code: "LEVEL_CORRUPTION" });
}

async function readPages(db: Level<Buffer, Buffer>, shard: number, checkpoint: Checkpoint): Promise<ShardTable> {
  const { id, sequence, pages } = checkpoint;
  const table = new ShardTable(sequence);
  const reader = new PageReader(table);
  const nameOf = (key: Buffer): string => readKey(key).name.toString("hex");
  const directions = new Map<string, Buffer>();
  for await (const rows of rowsOf(db, pagesOfCheckpoint(shard, id, rowKinds.directions)))
    for (const [key, sealed] of rows) directions.set(nameOf(key), unseal(key, sealed));
  const read = (key: Buffer, page: Buffer): void => {
    const own = directions.get(nameOf(key));
    if (own !== undefined) putDirections(page, own);
    reader.read(page);
  };
  let found = 0;
  for await (const rows of rowsOf(db, pagesOfCheckpoint(shard, id))) {
    found += rows.length;
    for (const [key, sealed] of rows) readable(() => read(key, unseal(key, sealed)));
  }
  if (found !== pages) throw new RecordFault(`a checkpoint has ${found} pages instead of ${pages}`);
  reader.end();
  return table;
}

/** Applies the messages after the checkpoint. Returns their total size in bytes. */
async function replay(db: Level<Buffer, Buffer>, shard: number, table: ShardTable): Promise<number> {
  let bytes = 0;
  for await (const rows of rowsOf(db, laterMessages(shard, table.sequence)))
    for (const [key, sealed] of rows) {
      const { previous, data } = readable(() => decodeMessage(unseal(key, sealed)));
      if (previous !== table.sequence)
        throw new RecordFault(`messages between ${table.sequence} and ${previous} are missing`);
      readable(() => applyMessage(table, shard, sequenceOfKey(key), data));
      bytes += data.length;
    }
  return bytes;
}

/**
 * Converts any decoding error to a {@link RecordFault}. The row is damaged or has the format of another version, so the
 * shard has to be rebuilt.
 */
function readable<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof RecordFault) throw error;
    throw new RecordFault(`can't decode a row: ${error instanceof Error ? error.message : error}`, {
      cause: error,
    });
  }
}

/**
 * Reads many rows at a time, because waiting for each one would take several times as long. The next part is read while
 * the current one is used.
 */
async function* rowsOf(db: Level<Buffer, Buffer>, range: KeyRange): AsyncGenerator<readonly [Buffer, Buffer][]> {
  await using iterator = db.iterator({ ...range, highWaterMarkBytes: partBytesMax });
  let next = iterator.nextv(partRowsMax);
  try {
    for (;;) {
      const rows = await next;
      if (rows.length === 0) return;
      next = iterator.nextv(partRowsMax);
      yield rows;
    }
  } finally {
    // If the caller stops early because of an error, that error matters more than the result of this read.
    await Promise.allSettled([next]);
  }
}

function put(key: Buffer, value: Buffer): PutRow {
  return { type: "put", key, value: seal(key, value) };
}
