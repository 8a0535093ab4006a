/**
 * What TLS costs: batched look-ups and the switch of a remap, each with and without it.
 *
 * Look-ups: one tracker on one port, which answers with and without TLS. Tracker and client share a process, so the time
 * is the processor time of both sides. Switch: two labs, of which one is secure, move an address to and fro in turn.
 */
import { type RemapJson, runBaton } from "../../services/lab/demo/baton.ts";
import type { OpenLab } from "../../services/lab/directory.ts";
import { createLab, removeLab } from "../../services/lab/lab.ts";
import { defaultOptions } from "../../services/lab/options.ts";
import { useIdentity } from "../../src/cluster/authority/own-identity.ts";
import { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import { TrackerPeers } from "../../src/cluster/rpc/client/tracker-peers.ts";
import { serveGrpc } from "../../src/cluster/rpc/server/server.ts";
import type { FlowKey } from "../../src/core/flow/flow.ts";
import { assignShards } from "../../src/core/placement/next-assignment.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { trackerService } from "../../src/tracker/server/tracker-server.ts";
import { Tracker } from "../../src/tracker/tracker.ts";
import { keyOf, rowOf } from "../support/flows.ts";
import { freePort } from "../support/free-port.ts";
import { testAuthority, testIdentity } from "../support/identities.ts";
import { memoryBus, openStore, quietLog, Speaker, temporaryDirectory } from "../support/tracker.ts";
import { type Comparison, compare, type Pair } from "./ratio.ts";

export interface TlsOptions {
  readonly pairs: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface TlsResult {
  readonly bench: "tls";
  /** Milliseconds for 100 look-ups of 1,000 keys each. */
  readonly lookups: Comparison;
  /** Milliseconds of the switch, as the remap reports it. */
  readonly switches: Comparison;
}

export const tlsPairs = 11;
const warmUpPairs = 3;
const batches = 100;
const keysEach = 1_000;
const readyMs = 30_000;
const cleanUpMs = 30_000;
const labs = ["baton-bench-plain", "baton-bench-tls"] as const;

export async function benchTls(options: TlsOptions): Promise<TlsResult> {
  return { bench: "tls", lookups: await compareLookups(options), switches: await compareSwitches(options) };
}

async function compareLookups({ pairs, say, signal }: TlsOptions): Promise<Comparison> {
  const authority = await testAuthority();
  const trust = { plainAccepted: true, revoked: [] };
  const identity = await testIdentity(authority, { role: "tracker", name: "tracker1", trust });
  await using directory = await temporaryDirectory();
  await using store = await openStore(directory);
  const endpoint = `127.0.0.1:${await freePort()}`;
  const stop = new AbortController();
  using peers = new TrackerPeers();
  const bus = await memoryBus(signal);
  const parts = { bus, store, peers, clock: systemClock, log: quietLog, rebuildSettleMs: 0, onBatch: () => {} };
  const tracker = new Tracker({ name: "tracker1", endpoint, shards: 1, ...parts });
  tracker.adopt(assignShards(1n, 1, [{ name: "tracker1", endpoint }]));
  const service = trackerService({ tracker, store, onBug: () => {}, onLookup: () => {} });
  await using _server = await serveGrpc({ endpoints: [endpoint], services: [service], signal: stop.signal, identity });
  await tracker.load();
  const running = tracker.run(stop.signal);
  const isServing = () => tracker.status().every(({ phase }) => phase === "serving");
  await waitFor(isServing, { signal, timeoutMs: readyMs, what: "the tracker" });
  const keys = Array.from({ length: keysEach }, (_, index): FlowKey => keyOf(index + 1));
  const rows = keys.map((key) => rowOf(key.peerPort));
  await new Speaker(bus, signal).say({ kind: "changes", rows, coalesced: [] });
  using secure = await connected(identity, endpoint, keys);
  using plain = await connected(undefined, endpoint, keys);
  const found: Pair[] = [];
  for (let pair = -warmUpPairs; pair < pairs; pair++) {
    const first = pair % 2 === 0 ? await timed(secure, keys) : undefined;
    const peer = await timed(plain, keys);
    const subject = first ?? (await timed(secure, keys));
    if (pair >= 0) found.push({ subject, peer });
  }
  say(`look-ups compared ${found.length} times`);
  stop.abort();
  await running;
  return compare(found);
}

/** The connection is opened at the first look-up, and keeps its kind. */
async function connected(
  identity: Parameters<typeof useIdentity>[0],
  endpoint: string,
  keys: readonly FlowKey[],
): Promise<TrackerClient> {
  useIdentity(identity);
  const client = new TrackerClient([endpoint]);
  await client.lookup(keys);
  useIdentity(undefined);
  return client;
}

async function timed(client: TrackerClient, keys: readonly FlowKey[]): Promise<number> {
  const beganMs = performance.now();
  for (let batch = 0; batch < batches; batch++) await client.lookup(keys);
  return performance.now() - beganMs;
}

async function compareSwitches({ pairs, say, signal }: TlsOptions): Promise<Comparison> {
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(async () => {
    for (const name of labs) await removeLab(name, AbortSignal.timeout(cleanUpMs));
  });
  const options = { ...defaultOptions, instances: 2, trackers: 1 };
  const [plain, secure] = labs.map(
    (name, index) => () => createLab({ ...options, name, secure: index === 1 }, say, signal),
  );
  const open = { plain: await plain?.(), secure: await secure?.() };
  if (open.plain === undefined || open.secure === undefined) throw new Error("no labs");
  const found: Pair[] = [];
  for (let pair = -1; pair < pairs; pair++) {
    const to = pair % 2 === 0 ? "vm-a" : "vm-b";
    const first = pair % 4 < 2 ? await switchMs(open.secure, to, signal) : undefined;
    const peer = await switchMs(open.plain, to, signal);
    const subject = first ?? (await switchMs(open.secure, to, signal));
    if (pair >= 0) found.push({ subject, peer });
  }
  return compare(found);
}

async function switchMs(lab: OpenLab, to: string, signal: AbortSignal): Promise<number> {
  const args = ["remap", "203.0.113.10", "--to", to, "--yes", "--linger", "200ms", "--wait", "completed"];
  const { code, json, stderr } = await runBaton(lab, args, { signal });
  const { switchMs: took } = (json.at(-1) ?? {}) as Partial<RemapJson>;
  if (code !== 0 || took === undefined) throw new Error(`the remap failed: ${stderr}`);
  return took;
}

export function tlsTable({ lookups, switches }: TlsResult): string {
  const line = (what: string, { pairs, subject, peer, ratio }: Comparison): string => {
    const [tls, plain] = [subject, peer].map(({ median }) => `${median.toFixed(1)} ms`);
    return `${what.padEnd(34)}${tls} with TLS, ${plain} without, ratio ${ratio.median.toFixed(3)} (${pairs} pairs)`;
  };
  return [line(`${batches} look-ups of ${keysEach} keys`, lookups), line("switch of a remap", switches)].join("\n");
}
