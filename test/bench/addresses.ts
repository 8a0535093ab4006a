/** A host gives all its addresses to another, each with one open connection: with keepalived alone, as a pair and in a cluster. */
import { runCommand } from "../../services/lab/command.ts";
import { sleep, waitFor } from "../../src/runtime/retry.ts";
import { Actor } from "../system/kernel/actor.ts";
import { holdConnections, untilServedBy } from "../system/many-addresses/crowded-cluster.ts";
import type { PacketCostCalls } from "./addresses/packet-cost.script.ts";
import { type Hosts, ways } from "./addresses/ways.ts";
import { meterUsage, servicesIn } from "./footprint/usage.ts";

export const addressesDefaults = {
  counts: [1, 50, 200, 1_000],
  ways: Object.keys(ways) as (keyof typeof ways)[],
} as const;

interface AddressesOptions {
  readonly counts: readonly number[];
  readonly ways: readonly (keyof typeof ways)[];
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly way: string;
  readonly count: number;
  /** Those that have moved within {@link patienceMs}, and the time until the last of them had. */
  readonly moved: number;
  readonly seconds: number;
  readonly broken: number;
  /** Of a request and its answer. */
  readonly atRestMicros: number;
  readonly inDrainMicros: number;
  /** Of baton's processes at the source, while they wait for the connections. */
  readonly sourceProcessors: number;
}

const patienceMs = 300_000;
/** The hosts watch the first clients for this long. */
const settleMs = 20_000;
const waitingMs = 10_000;

export async function benchAddresses({ counts, ways: names, say, signal }: AddressesOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const count of counts)
    for (const way of names.filter((name) => count <= ways[name].addressesMax)) {
      say(`${way}, ${count} addresses`);
      await using resources = new AsyncDisposableStack();
      rows.push({ way, count, ...(await measure(await ways[way].start(count, resources), signal)) });
    }
  return rows;
}

async function measure(hosts: Hosts, signal: AbortSignal): Promise<Omit<Row, "way" | "count">> {
  const { client, names, namespace, addresses } = hosts;
  const costAt = async (server: string, address: string): Promise<number> => {
    // The sockets close with their process, so the drain does not wait for them.
    await using meter = await Actor.start<PacketCostCalls>(
      { name: namespace(names.client) },
      "../../bench/addresses/packet-cost.script.ts",
    );
    return await meter.call("measure", {
      name: server,
      client: namespace(names.client),
      server: namespace(server),
      address,
    });
  };
  await untilServedBy(names.source, client, addresses.slice(-1));
  const lost = await holdConnections(client, addresses);
  const atRestMicros = await costAt(names.source, addresses.at(-1) ?? "");

  const beganMs = performance.now();
  await hosts.move();
  let [moved, lastMs]: [readonly string[], number] = [[], beganMs];
  const haveAllMoved = async (): Promise<boolean> => {
    const listing = await runCommand("ip", ["-n", namespace(names.target), "-brief", "-4", "address"]);
    const held = addresses.filter((address) => listing.includes(` ${address}/`));
    if (held.length > moved.length) [moved, lastMs] = [held, performance.now()];
    return moved.length === addresses.length || performance.now() - beganMs > patienceMs;
  };
  await waitFor(haveAllMoved, { signal, timeoutMs: 2 * patienceMs, what: "the move", intervalMs: 100 });
  await untilServedBy(names.target, client, moved);

  await sleep(settleMs, signal);
  const usage = meterUsage((await servicesIn(namespace(names.source))).flatMap(([, pids]) => pids));
  await sleep(waitingMs, signal);
  return {
    moved: moved.length,
    seconds: (lastMs - beganMs) / 1_000,
    sourceProcessors: usage().processors,
    broken: (await lost(names.source)).length,
    atRestMicros,
    inDrainMicros: await costAt(names.target, moved.at(-1) ?? ""),
  };
}

export function addressesTable(rows: readonly Row[]): string {
  const head = [
    "way",
    "addresses",
    "moved",
    "last after s",
    "broken",
    "µs at rest",
    "µs in the drain",
    "source waits, %",
  ];
  const cells = rows.map((row) => [
    row.way,
    ...[row.count, row.moved, row.seconds.toFixed(1), row.broken].map(String),
    ...[row.atRestMicros, row.inDrainMicros, 100 * row.sourceProcessors].map((value) => value.toFixed(1)),
  ]);
  return [head, ...cells]
    .map((line) =>
      line
        .map((cell) => cell.padEnd(17))
        .join("")
        .trimEnd(),
    )
    .join("\n");
}
