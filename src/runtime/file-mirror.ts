/**
 * The small files of a running service, in its memory, so that its main thread never waits for their disk (SPEC B14).
 *
 * The functions of durable-file.ts and boot-file.ts use the mirror for each file that it covers. The service's own change counts at
 * once, and reaches the disk through the disk queue. The mirror learns of another process's change from inotify.
 */
import { type FSWatcher, watch } from "node:fs";
import { open, readdir, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { systemClock } from "./clock.ts";
import { inDiskQueue, replaceFile, unlessOverdue } from "./disk-queue.ts";
import { KeptState } from "./kept-state.ts";
import type { Logger } from "./log.ts";
import { everyPulse } from "./pulse.ts";
import { systemCodeOf } from "./service-error.ts";
import {
  type Change,
  type Mirror,
  mirrors,
  privateFileMode,
  type SmallFile,
  type WriteOptions,
} from "./small-files.ts";

export interface MirroredFolder {
  readonly directory: string;
  readonly covers: (name: string) => boolean;
}

/** Undefined: the file does not exist. An error: it can't be read. */
type Content = SmallFile | Error | undefined;

interface Entry {
  onDisk: Content;
  /** Counts the attempts to write, so that the result of a read that has overlapped one is dropped. */
  writes: number;
  isWriting?: boolean;
  /** The newest change that the disk lacks. */
  change?: Change | undefined;
  /** Why the last attempt to write has failed. */
  failure?: unknown;
  writer?: KeptState<Change>;
}

/** inotify misses a replaced directory, and a change behind a symbolic link. */
const scanMs = 30_000;
/** For a directory that inotify refuses to watch. */
const unwatchedScanMs = 500;

const listeners = new Set<(path: string) => void>();

/** Calls the listener when a mirror has found that another process has changed the file. */
export function onFileChange(path: string, listener: () => void): Disposable {
  const filter = (changed: string): void => (changed === resolve(path) ? listener() : undefined);
  listeners.add(filter);
  return { [Symbol.dispose]: () => void listeners.delete(filter) };
}

/** The files that begin with the name of the identity's file. */
export function besideIdentity(file: string | undefined): readonly MirroredFolder[] {
  return file === undefined ? [] : [{ directory: dirname(file), covers: (name) => name.startsWith(basename(file)) }];
}

export class FileMirror implements Mirror, AsyncDisposable {
  readonly #folders: readonly MirroredFolder[];
  readonly #log: Pick<Logger, "warn">;
  readonly #entries = new Map<string, Entry>();
  readonly #watches = new Map<string, { readonly inode: number; readonly watcher: FSWatcher | undefined }>();
  /** The files and directories that wait to be read. */
  readonly #due = new Set<string>();
  #reads: Promise<void> = Promise.resolve();
  #timer: Disposable | undefined;
  #scanMs = 0;
  #isClosed = false;

  private constructor(folders: readonly MirroredFolder[], log: Pick<Logger, "warn">) {
    this.#folders = folders.map(({ directory, covers }) => ({ directory: resolve(directory), covers }));
    this.#log = log;
  }

  /** The mirror notices at once that a missing directory appears, if its parent is one of the folders too. */
  static async open(folders: readonly MirroredFolder[], log: Pick<Logger, "warn">): Promise<FileMirror> {
    const mirror = new FileMirror(folders, log);
    mirror.#scanAll();
    await mirror.#reads;
    mirrors.add(mirror);
    return mirror;
  }

  covers(path: string): boolean {
    const [directory, name] = [dirname(resolve(path)), basename(path)];
    return !name.endsWith(".new") && this.#folders.some((each) => each.directory === directory && each.covers(name));
  }

  hasFolder(directory: string): boolean {
    return this.#folders.some((folder) => folder.directory === resolve(directory));
  }

  has(path: string): boolean {
    return contentOf(this.#entries.get(resolve(path))) !== undefined;
  }

  read(path: string): SmallFile | undefined {
    const content = contentOf(this.#entries.get(resolve(path)));
    if (content instanceof Error) throw content;
    return content;
  }

  list(directory: string): string[] {
    return this.#pathsIn(resolve(directory)).flatMap((path) => (this.has(path) ? basename(path) : []));
  }

  write(path: string, text: string, options: WriteOptions): void {
    const content = { text, mode: options.access?.mode ?? privateFileMode, mtimeMs: Date.now() };
    this.change(path, { content, store: () => replaceFile(path, text, options) });
  }

  change(path: string, change: Change): void {
    const file = resolve(path);
    const entry = this.#entries.get(file) ?? { onDisk: undefined, writes: 0 };
    this.#entries.set(file, entry);
    entry.change = change;
    entry.writer ??= new KeptState({
      write: () => inDiskQueue(() => this.#store(file, entry)),
      onError: (error) => {
        if (entry.failure === undefined) this.#log.warn({ error }, `could not write ${file}; trying again`);
        entry.failure = error;
      },
    });
    entry.writer.keep(change);
  }

  async written(path: string): Promise<void> {
    const entry = this.#entries.get(resolve(path));
    if (entry?.change === undefined) return;
    await unlessOverdue(path, async () => await entry.writer?.settled());
    if (entry.change !== undefined && entry.failure !== undefined) throw entry.failure;
  }

  reread(path: string): Promise<void> {
    const file = resolve(path);
    this.#readLater(file, () => this.#load(file));
    return this.#reads;
  }

  /** Waits for the writes of this process, unless they are overdue. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#timer?.[Symbol.dispose]();
    for (const { watcher } of this.#watches.values()) watcher?.close();
    await unlessOverdue(this.#folders[0]?.directory ?? "", async () => {
      for (const { writer } of this.#entries.values()) await writer?.[Symbol.asyncDispose]();
      await inDiskQueue(async () => undefined);
    }).catch((error: unknown) => this.#log.warn({ error }, "stopping although the disk lacks the newest files"));
    mirrors.delete(this);
  }

  async #store(file: string, entry: Entry): Promise<void> {
    const { change } = entry;
    if (change === undefined) return;
    entry.isWriting = true;
    try {
      await change.store();
      entry.onDisk = change.content;
      entry.failure = undefined;
      if (entry.change === change) entry.change = undefined;
    } finally {
      entry.isWriting = false;
      entry.writes++;
      void this.reread(file);
    }
  }

  /** One read runs at a time, for the same reason as one write. */
  #readLater(path: string, read: () => Promise<void>): void {
    if (this.#due.has(path) || this.#isClosed) return;
    this.#due.add(path);
    this.#reads = this.#reads.then(() => {
      this.#due.delete(path);
      return read();
    });
  }

  #scanAll(): void {
    for (const { directory } of this.#folders) this.#readLater(directory, () => this.#scan(directory));
  }

  async #scan(directory: string): Promise<void> {
    const stats = await stat(directory).catch(() => undefined);
    if (this.#isClosed) return;
    this.#watch(directory, stats?.ino);
    const names = stats === undefined ? [] : await readdir(directory).catch(() => []);
    const found = names.map((name) => join(directory, name)).filter((path) => this.covers(path));
    for (const path of new Set([...found, ...this.#pathsIn(directory)])) await this.#load(path);
  }

  /** `inode`: undefined if the directory is missing. */
  #watch(directory: string, inode: number | undefined): void {
    if (this.#watches.get(directory)?.inode !== inode) {
      this.#unwatch(directory);
      if (inode !== undefined) this.#watches.set(directory, { inode, watcher: this.#openWatcher(directory) });
    }
    const periodMs = [...this.#watches.values()].every(({ watcher }) => watcher) ? scanMs : unwatchedScanMs;
    if (periodMs === this.#scanMs) return;
    this.#scanMs = periodMs;
    this.#timer?.[Symbol.dispose]();
    this.#timer = everyPulse(systemClock, periodMs, () => this.#scanAll());
  }

  #unwatch(directory: string): void {
    this.#watches.get(directory)?.watcher?.close();
    this.#watches.delete(directory);
  }

  #openWatcher(directory: string): FSWatcher | undefined {
    const onEvent = (_kind: string, name: string | null): void => {
      // An event about the directory itself has the directory's name.
      const path = name === basename(directory) || name === null ? directory : join(directory, name);
      if (this.hasFolder(path)) {
        // A new directory may have the inode number of the old one.
        this.#unwatch(path);
        this.#readLater(path, () => this.#scan(path));
      } else if (this.covers(path)) void this.reread(path);
    };
    try {
      return watch(directory, { persistent: false }, onEvent).on("error", () => this.#unwatch(directory));
    } catch {
      return undefined;
    }
  }

  async #load(path: string): Promise<void> {
    const writes = this.#entries.get(path)?.writes ?? 0;
    const found = await readContent(path);
    const entry = this.#entries.get(path) ?? { onDisk: undefined, writes };
    if (entry.isWriting || entry.writes !== writes) return;
    const isNews = textOf(found) !== textOf(entry.onDisk);
    entry.onDisk = found;
    // A file that another process has written since, such as a new identity, must not be overwritten.
    if (isNews && found !== undefined && entry.failure !== undefined) {
      entry.change = undefined;
      entry.failure = undefined;
    }
    if (found === undefined && entry.writer === undefined) this.#entries.delete(path);
    else this.#entries.set(path, entry);
    if (isNews) for (const listener of [...listeners]) listener(path);
  }

  #pathsIn(directory: string): string[] {
    return [...this.#entries.keys()].filter((path) => dirname(path) === directory);
  }
}

function contentOf(entry: Entry | undefined): Content {
  return entry?.change === undefined ? entry?.onDisk : entry.change.content;
}

function textOf(content: Content): string | undefined {
  return content instanceof Error ? undefined : content?.text;
}

async function readContent(path: string): Promise<Content> {
  try {
    const file = await open(path, "r");
    try {
      const { mode, mtimeMs } = await file.stat();
      return { text: await file.readFile("utf8"), mode, mtimeMs };
    } finally {
      await file.close();
    }
  } catch (error) {
    return systemCodeOf(error) === "ENOENT" ? undefined : (error as Error);
  }
}
