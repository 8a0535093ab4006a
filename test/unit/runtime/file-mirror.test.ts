import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { inDiskQueue, isDiskOverdue, unlessOverdue } from "../../../src/runtime/disk-queue.ts";
import {
  hasDurableFile,
  listDurableFiles,
  readDurableFile,
  removeDurableFile,
  writeDurableFile,
} from "../../../src/runtime/durable-file.ts";
import { FileMirror } from "../../../src/runtime/file-mirror.ts";
import { KeptState } from "../../../src/runtime/kept-state.ts";
import { filesWritten } from "../../../src/runtime/small-files.ts";

let directory: string;
let file: string;
const warn = vi.fn();
const patiently = { timeout: 20_000 };

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-mirror-"));
  file = join(directory, "file");
  warn.mockClear();
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(directory, { recursive: true });
});

function open(): Promise<FileMirror> {
  const folders = [directory, join(directory, "below")].map((each) => ({ directory: each, covers: () => true }));
  return FileMirror.open(folders, { warn });
}

/** No write proceeds until the result is disposed. */
function stall(): Disposable {
  const { promise, resolve } = Promise.withResolvers<void>();
  void inDiskQueue(() => promise);
  return { [Symbol.dispose]: resolve };
}

it("shows a service its own changes at once, and stores only the newest when the disk works (B14)", async () => {
  writeFileSync(file, "old");
  await using mirror = await open();
  const skipped = vi.fn(async () => undefined);
  {
    using _stall = stall();
    removeDurableFile(file);
    expect(hasDurableFile(file)).toBe(false);
    mirror.change(file, { content: undefined, store: skipped });
    writeDurableFile(file, "new");
    await mirror.reread(file);
    expect([readDurableFile(file), readFileSync(file, "utf8")]).toEqual(["new", "old"]);
  }
  await filesWritten(file);
  expect(readFileSync(file, "utf8")).toBe("new");
  expect(skipped).not.toHaveBeenCalled();
});

it("stores the last changes before the service ends", async () => {
  {
    await using _mirror = await open();
    writeDurableFile(file, "last");
  }
  expect(readFileSync(file, "utf8")).toBe("last");
});

it("follows what other processes write and remove, also in a directory that comes and goes", async () => {
  await using _mirror = await open();
  const below = join(directory, "below");
  for (const name of ["first", "second"]) {
    mkdirSync(below);
    writeFileSync(join(below, name), name);
    await expect.poll(() => readDurableFile(join(below, name)), patiently).toBe(name);
    expect(listDurableFiles(below)).toEqual([name]);
    rmSync(below, { recursive: true });
    await expect.poll(() => listDurableFiles(below), patiently).toEqual([]);
  }
});

it("reports a failed write, and gives it up for a file that another process writes afterwards", async () => {
  await using _mirror = await open();
  writeDurableFile(file, "own", { temporary: join(directory, "missing/file.new") });
  await expect(filesWritten(file)).rejects.toThrow("ENOENT");
  expect(warn).toHaveBeenCalledOnce();
  expect(readDurableFile(file)).toBe("own");
  writeFileSync(file, "other");
  await expect.poll(() => readDurableFile(file), patiently).toBe("other");
  await filesWritten(file);
});

it("lets a caller wait five seconds for a stalled disk, and the next one not at all (B14)", async () => {
  vi.useFakeTimers();
  const kept = new KeptState({ write: () => inDiskQueue(async () => undefined), onError: warn });
  const later = vi.fn(async () => undefined);
  {
    using _stall = stall();
    kept.keep(1);
    const first = expect(unlessOverdue(file, () => kept.settled())).rejects.toThrow("the disk does not answer");
    await vi.advanceTimersByTimeAsync(4_999);
    expect(kept.behind).toBe(false);
    await vi.advanceTimersByTimeAsync(1);
    await first;
    expect(kept.behind).toBe(true);
    await expect(unlessOverdue(file, later)).rejects.toThrow("the disk does not answer");
    expect(later).not.toHaveBeenCalled();
  }
  await kept.settled();
  expect([isDiskOverdue(), kept.behind]).toEqual([false, false]);
});
