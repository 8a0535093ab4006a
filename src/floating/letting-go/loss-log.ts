/**
 * Records the connections that this host has let go, or the stalls that it has only warned of: in the log, in counters, and in a
 * file for the command line.
 */
import { join } from "node:path";
import { z } from "zod";
import type { IpAddress } from "../../core/flow/address.ts";
import { readBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { addressField } from "../../runtime/config-fields.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Trouble } from "../peer-paths.ts";
import { describeLoss, describeStallWarning, type Loss, type LossCause, lossCauses } from "./causes.ts";

type Directory = { readonly stateDirectory: string };
type Addresses = readonly { readonly address: IpAddress }[];
type Entry = Loss & { readonly lastAt: string };

const recentMs = 600_000;
const entriesMax = 64;
/** The shortest time between two log lines about one address and cause. */
const logEveryMs = 10_000;

const entriesSchema = z.array(
  z.object({
    address: addressField,
    cause: z.enum(lossCauses),
    count: z.int(),
    peer: addressField.exactOptional(),
    port: z.int().exactOptional(),
    lastAt: z.string(),
  }),
);

const descriptions = { "let-go": describeLoss, doubts: describeStallWarning } as const;
type Kind = keyof typeof descriptions;

export const lossLogFile = ({ stateDirectory }: Directory, kind: Kind = "let-go"): string =>
  join(stateDirectory, `floating-${kind}.json`);
const isRecent = ({ lastAt }: Entry, nowMs: number): boolean => nowMs - Date.parse(lastAt) < recentMs;

function readEntries(directory: Directory, kind: Kind): Entry[] {
  try {
    return entriesSchema.parse(JSON.parse(readBootFile(lossLogFile(directory, kind)) ?? "[]"));
  } catch {
    return [];
  }
}

export function recentLosses(
  directory: Directory,
  addresses: Addresses,
  nowMs = Date.now(),
): (Entry & Readonly<Trouble>)[] {
  return recentEntries("let-go", directory, addresses, nowMs);
}

/** What baton would have let go outside a planned drain. */
export function recentStallWarnings(directory: Directory, addresses: Addresses, nowMs = Date.now()): Trouble[] {
  return recentEntries("doubts", directory, addresses, nowMs).map(({ found, next }) => ({ found, next }));
}

function recentEntries(kind: Kind, directory: Directory, addresses: Addresses, nowMs: number): (Entry & Trouble)[] {
  return readEntries(directory, kind)
    .filter((entry) => isRecent(entry, nowMs) && addresses.some(({ address }) => address === entry.address))
    .map((entry) => ({ ...entry, ...descriptions[kind](entry) }));
}

interface Tally {
  last: Loss;
  total: number;
  logged: number;
  logDueMs: number;
}

interface LossLogOptions {
  readonly kind?: Kind;
  readonly onLosses?: (losses: readonly Loss[]) => void;
}

export class LossLog {
  readonly #kind: Kind;
  readonly #file: string;
  readonly #log: Pick<Logger, "warn">;
  readonly #onLosses: ((losses: readonly Loss[]) => void) | undefined;
  readonly #tallies = new Map<string, Tally>();
  #entries: readonly Entry[];
  #isSaved = true;

  constructor(directory: Directory, log: Pick<Logger, "warn">, { kind = "let-go", onLosses }: LossLogOptions = {}) {
    this.#onLosses = onLosses;
    this.#kind = kind;
    this.#file = lossLogFile(directory, kind);
    this.#log = log;
    this.#entries = readEntries(directory, kind);
  }

  /** The number of connections recorded since the agent started. */
  total(address: IpAddress, cause: LossCause): number {
    return this.#tallies.get(`${address} ${cause}`)?.total ?? 0;
  }

  /** A negative count corrects an earlier loss, except in the counters, which must never fall. */
  note(losses: readonly Loss[], nowMs = Date.now()): void {
    for (const loss of losses) {
      const key = `${loss.address} ${loss.cause}`;
      const tally = this.#tallies.get(key) ?? { total: 0, logged: 0, logDueMs: 0 };
      this.#tallies.set(key, { ...tally, last: loss, total: tally.total + Math.max(0, loss.count) });
      const recent = this.#entries.filter((entry) => isRecent(entry, nowMs));
      const same = recent.find((entry) =>
        (["address", "cause", "peer", "port"] as const).every((field) => entry[field] === loss[field]),
      );
      const entry = { ...loss, count: loss.count + (same?.count ?? 0), lastAt: new Date(nowMs).toISOString() };
      this.#entries = [...recent.filter((each) => each !== same), entry]
        .filter(({ count }) => count > 0)
        .slice(-entriesMax);
    }
    if (losses.length > 0) this.#save();
    this.#onLosses?.(losses);
  }

  /** Writes the log lines that are due, and drops the counters of other addresses. */
  flush(addresses: Addresses, monotonicMs = performance.now()): void {
    for (const [key, tally] of this.#tallies) {
      const loss = { ...tally.last, count: tally.total - tally.logged };
      if (loss.count === 0 && !addresses.some(({ address }) => address === loss.address)) this.#tallies.delete(key);
      if (loss.count === 0 || monotonicMs < tally.logDueMs) continue;
      const { found, next } = descriptions[this.#kind](loss);
      this.#log.warn({ ...loss, next }, found);
      tally.logged = tally.total;
      tally.logDueMs = monotonicMs + logEveryMs;
    }
  }

  /** A command that finds the connections gone must find their loss too, so the file can't wait for the disk. */
  #save(): void {
    try {
      writeBootFile(this.#file, `${JSON.stringify(this.#entries)}\n`);
      this.#isSaved = true;
    } catch (error) {
      if (this.#isSaved)
        this.#log.warn({ error }, `could not write ${this.#file}, so commands don't show what was given up`);
      this.#isSaved = false;
    }
  }
}
