/**
 * Processor time of `baton flows --since` in a large history, beside another checkout. A real NATS server has batches as agents
 * write them. A search must print as many events as its client has.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect, type NatsConnection } from "nats";
import { connectionStreamName, connectionSubject, connectionSubjects } from "../../src/core/api/connection-events.ts";
import { batchText } from "../../src/core/connections/event-text.ts";
import { startNatsServer } from "../support/nats-server.ts";
import { eventTexts, storedAddress } from "../support/stored-events.ts";
import { shuffled } from "./cost/rounds.ts";
import { type Spread, spread } from "./ratio.ts";

export const historyDefaults = { rounds: 5, rate: 1_000 } as const;

interface HistoryOptions {
  readonly rounds: number;
  /** Connections per second. It decides the size of the batches. */
  readonly rate: number;
  readonly peer: string | undefined;
  readonly only: "search" | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Search {
  readonly label: string;
  readonly checkout: string;
  readonly args: readonly string[];
  readonly lines: number;
}

export interface HistoryResult {
  readonly batches: number;
  readonly events: number;
  /** `ratio`: to the first search in the same round. */
  readonly searches: readonly { readonly label: string; readonly seconds: Spread; readonly ratio: Spread }[];
}

const storedBytes = 250e6;
/** An agent collects events for this long. */
const batchMs = 25;
const client = "198.51.100.7";
/** One of so many connections is the client's. */
const clientEvery = 5_000;

export async function benchHistory({ rounds, rate, peer, only, say, signal }: HistoryOptions): Promise<HistoryResult> {
  await using nats = await startNatsServer();
  say("storing the events");
  const connection = await connect({ servers: nats.servers });
  const { batches, connections } = await store(connection, rate, signal).finally(() => connection.close());
  const checkout = join(import.meta.dirname, "../..");
  const ofClient = { args: ["--peer", client], lines: 2 * Math.ceil(connections / clientEvery) };
  const searches: Search[] = [
    ...(peer === undefined ? [] : [{ label: `one client, ${peer}`, checkout: peer, ...ofClient }]),
    { label: "one client", checkout, ...ofClient },
    { label: "one client, again", checkout, ...ofClient },
    ...(only === "search" ? [] : [{ label: "--by port", checkout, args: ["--by", "port"], lines: 2 }]),
  ];
  const seconds = new Map(searches.map((search): [Search, number[]] => [search, []]));
  // Fills the caches of compiled code.
  for (const search of searches)
    await processorSeconds({ ...search, args: ["--limit", "1"], lines: 1 }, nats.servers, signal);
  for (let round = 1; round <= rounds; round++) {
    say(`round ${round}`);
    for (const search of shuffled(searches, Math.random))
      seconds.get(search)?.push(await processorSeconds(search, nats.servers, signal));
  }
  const [first = []] = seconds.values();
  const rows = [...seconds].map(([{ label }, times]) => {
    const ratios = times.map((time, round) => time / (first[round] ?? Number.NaN));
    return { label, seconds: spread(times), ratio: spread(ratios) };
  });
  return { batches, events: 2 * connections, searches: rows };
}

async function store(connection: NatsConnection, rate: number, signal: AbortSignal) {
  const manager = await connection.jetstreamManager();
  await manager.streams.add({ name: connectionStreamName, subjects: [connectionSubjects] });
  const stream = connection.jetstream();
  const perBatch = Math.ceil((rate * batchMs) / 1_000);
  const beganMs = Date.now() - 1_800_000;
  let [batches, connections] = [0, 0];
  for (let bytes = 0; bytes < storedBytes; batches++) {
    signal.throwIfAborted();
    const texts = Array.from({ length: perBatch }, () => {
      const number = connections++;
      const peer = number % clientEvery === 0 ? client : `198.${18 + (number % 2)}.${number % 251}.${number % 241}`;
      const ends = { peer, peerPort: 32_768 + (number % 28_000) };
      return eventTexts({ ...ends, openedAtMs: beganMs + number, end: "closed", bytesIn: 400 + (number % 9_000) });
    });
    const text = batchText(texts.flat());
    await stream.publish(connectionSubject(storedAddress, "vm-a"), text);
    bytes += text.length;
  }
  return { batches, connections };
}

/** User and system time of the whole command, with its start. */
async function processorSeconds(search: Search, servers: readonly string[], signal: AbortSignal): Promise<number> {
  const command = [
    join(search.checkout, "bin/baton"),
    "flows",
    "--since",
    "1h",
    "--nats",
    servers.join(),
    ...search.args,
  ];
  const script = 'TIMEFORMAT="%3U %3S"; time "$@"';
  const { stdout, stderr } = await promisify(execFile)("bash", ["-c", script, "bash", ...command], { signal });
  const lines = stdout.split("\n").length - 1;
  if (lines !== search.lines) throw new Error(`${search.label}: ${lines} lines instead of ${search.lines}`);
  return stderr.split(" ").reduce((sum, text) => sum + Number(text), 0);
}

export function historyTable({ batches, events, searches }: HistoryResult): string {
  const text = ({ median, min, max }: Spread): string =>
    `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
  return [
    `${storedBytes / 1e6} MB, ${events} events in ${batches} batches. Processor time in s, and its ratio to the first row:`,
    ...searches.map(({ label, seconds, ratio }) => `${label.padEnd(36)}${text(seconds).padEnd(26)}${text(ratio)}`),
  ].join("\n");
}
