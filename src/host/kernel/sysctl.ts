/**
 * Kernel settings below /proc/sys: reads them, changes them while baton needs that, and restores them afterwards.
 *
 * A file has the previous value of each setting. It is written before the setting is changed.
 * - baton restores the last value that another program has set. If a setting has neither one of baton's values nor the
 *   saved one, another program has changed it meanwhile. Then baton saves that value instead. If the setting still has
 *   it when baton restores the settings, it stays.
 * - After a crash, the next `apply` corrects the settings, even in another process.
 * - After a reboot the file is ignored, because baton's values are gone too.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { z } from "zod";
import { readBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { KernelError } from "./kernel-error.ts";

export interface Sysctl {
  /**
   * Path below /proc/sys. It has slashes, because names of devices may contain dots: "net/ipv4/conf/eth0.7/rp_filter".
   */
  readonly path: string;
  readonly value: string;
}

const root = "/proc/sys";
const bootIdPath = "kernel/random/boot_id";
const maxPathCharacters = 200;

const recordSchema = z.strictObject({
  path: z.string().refine(isSysctlPath),
  /** The last value that another program has set. */
  found: z.string(),
  /** All values that baton has set since then. */
  ours: z.array(z.string()),
});
const fileSchema = z.strictObject({ boot: z.string(), settings: z.array(recordSchema) });
type SettingRecord = z.infer<typeof recordSchema>;

export function deviceSysctlPath(family: 4 | 6, device: string, name: string): string {
  return `net/ipv${family}/conf/${device}/${name}`;
}

/** `undefined` if this kernel or this network namespace has no such setting. */
export function readSysctl(path: string): string | undefined {
  try {
    return readFileSync(locate(path), "utf8").trim().replaceAll(/\s+/g, " ");
  } catch (error) {
    if (codeOf(error) === "ENOENT") return undefined;
    throw new KernelError(`read sysctl ${path}`, codeOf(error));
  }
}

/** @throws KernelError ENOENT if there is no such setting, EINVAL if the kernel rejects the value */
export function writeSysctl(path: string, value: string): void {
  try {
    // Without a byte to write, the kernel would not be called.
    writeFileSync(locate(path), value || "\n");
  } catch (error) {
    throw new KernelError(`set sysctl ${path} to ${value}`, codeOf(error));
  }
}

export class SavedSysctls {
  readonly #file: string;
  #records: readonly SettingRecord[];

  /**
   * @param file for the previous values; its directory must exist
   * @param onDamaged called with a message if the file can't be read; the file is renamed then
   */
  constructor(file: string, onDamaged: (message: string) => void) {
    this.#file = file;
    const loaded = loadRecords(file);
    if (!loaded.ok) {
      renameSync(file, `${file}.damaged`);
      onDamaged(`${loaded.message}; it was renamed to ${file}.damaged, and the previous values are not restored`);
    }
    this.#records = loaded.ok ? loaded.records : [];
  }

  /**
   * Changes further settings, in this order.
   * @throws KernelError if one can't be set; the ones before it stay changed
   */
  add(wanted: readonly Sysctl[]): void {
    // Known settings keep their places, so that repeating them writes nothing to the disk.
    const records = [...this.#records, ...wanted.map((setting) => this.#noted(setting))];
    this.#save([...new Map(records.map((record) => [record.path, record])).values()]);
    for (const { path, value } of wanted) if (readSysctl(path) !== value) writeSysctl(path, value);
  }

  /**
   * Changes exactly these settings, in this order, and restores all others that baton has changed.
   * @throws KernelError if one can't be set; the ones before it stay changed
   */
  apply(wanted: readonly Sysctl[]): void {
    this.add(wanted);
    const wantedPaths = new Set(wanted.map(({ path }) => path));
    for (const record of this.#records.filter(({ path }) => !wantedPaths.has(path)).toReversed()) putBack(record);
    this.#save(this.#records.filter(({ path }) => wantedPaths.has(path)));
  }

  /** The last value that another program has set, for a setting that baton has changed; `undefined` for others. */
  foundValue(path: string): string | undefined {
    return this.#records.find((record) => record.path === path)?.found;
  }

  /** The value that a setting would have without baton; `undefined` if there is no such setting. */
  originalValue(path: string): string | undefined {
    return this.foundValue(path) ?? readSysctl(path);
  }

  restore(): void {
    this.apply([]);
  }

  #noted({ path, value }: Sysctl): SettingRecord {
    const current = readSysctl(path);
    if (current === undefined) throw new KernelError(`read sysctl ${path}`, "ENOENT");
    const known = this.#records.find((record) => record.path === path);
    if (known === undefined) return { path, found: current, ours: [value] };
    const found = known.ours.includes(current) ? known.found : current;
    return { path, found, ours: [...new Set([...known.ours, value])] };
  }

  #save(records: readonly SettingRecord[]): void {
    if (JSON.stringify(records) === JSON.stringify(this.#records)) return;
    writeBootFile(this.#file, `${JSON.stringify({ boot: bootId(), settings: records }, null, 2)}\n`);
    this.#records = records;
  }
}

function putBack(record: SettingRecord): void {
  const current = readSysctl(record.path);
  const isOurs = current !== undefined && record.ours.includes(current);
  if (isOurs && current !== record.found) writeSysctl(record.path, record.found);
}

type LoadedRecords =
  { readonly ok: true; readonly records: readonly SettingRecord[] } | { readonly ok: false; readonly message: string };

function loadRecords(file: string): LoadedRecords {
  const text = readBootFile(file);
  if (text === undefined) return { ok: true, records: [] };
  const parsed = fileSchema.safeParse(parseJson(text));
  if (!parsed.success) return { ok: false, message: `${file} does not contain saved sysctls` };
  return { ok: true, records: parsed.data.boot === bootId() ? parsed.data.settings : [] };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function bootId(): string {
  return readSysctl(bootIdPath) ?? "";
}

function locate(path: string): string {
  if (!isSysctlPath(path)) throw new RangeError(`not a sysctl path with slashes: ${JSON.stringify(path)}`);
  return `${root}/${path}`;
}

function isSysctlPath(path: string): boolean {
  const steps = path.split("/");
  return (
    path.length <= maxPathCharacters && steps.length > 1 && steps.every((step) => /^(?!\.{1,2}$)[!-.0-~]+$/.test(step))
  );
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "EIO";
}
