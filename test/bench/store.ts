/**
 * Finds out whether a nats-server keeps three copies of the store equal. Keys are created, renewed and removed
 * as coordinators do it, while one server after the other is killed or paused.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { KvBucket } from "../../src/cluster/bus/kv.ts";
import { connectBus } from "../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../src/cluster/bus/nats-kv.ts";
import { sleep, waitFor } from "../../src/runtime/retry.ts";
import { killed } from "../support/killed.ts";
import { type NatsServerPlan, planNatsServers } from "./scale/nats-servers.ts";

export interface StoreOptions {
  readonly faults: number;
  /** Default: the nats-server on the PATH. */
  readonly program?: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface StoreResult {
  readonly bench: "store";
  readonly version: string;
  readonly faults: number;
  /** Keys whose creation was confirmed, and that were never removed. */
  readonly confirmed: number;
  /** Keys and newest revision of each server's copy. */
  readonly copies: readonly string[];
  /** For several reads of the whole store, each from a server that NATS chooses: confirmed keys that are missing. */
  readonly missing: readonly number[];
}

export const storeDefaults = { faults: 12 };

const replicas = 3;
const faultMs = 5_000;
const recoveryMs = 7_000;
const writePauseMs = 20;
const reads = 9;
const timeoutMs = 60_000;

export async function benchStore({ faults, program, say, signal }: StoreOptions): Promise<StoreResult> {
  await using cleanUp = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "baton-store-"));
  cleanUp.defer(() => rm(directory, { recursive: true, force: true }));
  const plans = await planNatsServers(replicas, directory);
  const start = (index: number): ChildProcess =>
    cleanUp.adopt(spawn(program ?? "nats-server", plans[index]?.args ?? [], { stdio: "ignore" }), killed);
  const servers = plans.map((_, index) => start(index));
  const bus = cleanUp.use(connectBus({ servers: plans.map(({ endpoint }) => endpoint), name: "store" }));
  const connection = await bus.connection(signal);
  const until = <T>(what: string, attempt: () => Promise<T>) =>
    waitFor(() => attempt().catch(() => undefined), { signal, timeoutMs, what, intervalMs: 500 });
  const bucket = await until("the store", () => NatsKvBucket.open(connection, replicas));

  const end = cleanUp.adopt(new AbortController(), (own) => own.abort());
  const writing = write(bucket, end.signal);
  for (let fault = 0; fault < faults; fault++) {
    const [index, kills] = [fault % replicas, fault % 2 === 0];
    await sleep(recoveryMs, signal);
    say(`${kills ? "killing" : "pausing"} server ${index + 1}`);
    servers[index]?.kill(kills ? "SIGKILL" : "SIGSTOP");
    await sleep(faultMs, signal);
    if (kills) servers[index] = start(index);
    else servers[index]?.kill("SIGCONT");
  }
  await sleep(recoveryMs, signal);
  end.abort();
  const confirmed = await writing;

  const copies = () => Promise.all(plans.map((plan) => copyAt(plan, signal)));
  // Copies that still differ after this time are the result.
  await until("equal copies", async () => new Set(await copies()).size === 1).catch(() => signal.throwIfAborted());
  const missing: number[] = [];
  while (missing.length < reads) {
    const keys = await until("the keys", () => keysOf(bucket, signal));
    missing.push(confirmed.filter((key) => !keys.has(key)).length);
  }
  const version = connection.info?.version ?? "unknown";
  return { bench: "store", version, faults, confirmed: confirmed.length, copies: await copies(), missing };
}

export function storeTable({ version, faults, confirmed, copies, missing }: StoreResult): string {
  return [
    `nats-server ${version}, ${faults} faults: the copies ${new Set(copies).size === 1 ? "are equal" : "differ"}`,
    ...copies.map((copy, index) => `  server ${index + 1}: ${copy}`),
    `missing of ${confirmed} confirmed keys, in ${reads} reads: ${missing.join(", ")}`,
  ].join("\n");
}

/** Writes until the signal aborts. Returns the keys that must be in the store. */
async function write(bucket: KvBucket, signal: AbortSignal): Promise<readonly string[]> {
  const confirmed: string[] = [];
  // The bucket learns of markers by a watch.
  const ignore = (): void => undefined;
  const watching = bucket.watchAll(ignore, ignore, signal).catch(ignore);
  for (let n = 0; !signal.aborted; n++) {
    const value = Buffer.from(String(n).padEnd(1_000));
    try {
      await sleep(writePauseMs, signal);
      await Promise.all([bucket.create(`remap.${n}.1`, value, signal), bucket.renew("lease.1", value)]);
      if ((await bucket.create(`remap.${n}.2`, value, signal)).kind === "created") confirmed.push(`remap.${n}.2`);
      await bucket.remove([`remap.${n}.1`], signal);
      await bucket.removeMarkers();
    } catch {
      // A removal during a fault may fail. Its key is not judged.
    }
  }
  await watching;
  return confirmed;
}

async function keysOf(bucket: KvBucket, signal: AbortSignal): Promise<ReadonlySet<string> | undefined> {
  const keys = new Set<string>();
  const complete = new AbortController();
  const stop = AbortSignal.any([signal, complete.signal, AbortSignal.timeout(recoveryMs)]);
  await bucket.watchAll(
    ({ key, value }) => void (value && keys.add(key)),
    () => complete.abort(),
    stop,
  );
  return complete.signal.aborted ? keys : undefined;
}

interface JetStreamPage {
  readonly account_details?: readonly {
    readonly stream_detail?: readonly { readonly state: { readonly messages: number; readonly last_seq: number } }[];
  }[];
}

async function copyAt({ monitor }: NatsServerPlan, signal: AbortSignal): Promise<string> {
  const page = (await (await fetch(`${monitor}/jsz?streams=true`, { signal })).json()) as JetStreamPage;
  const state = page.account_details?.[0]?.stream_detail?.[0]?.state;
  return state === undefined ? "no copy" : `${state.messages} keys, revision ${state.last_seq}`;
}
