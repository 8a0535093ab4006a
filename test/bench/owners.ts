/** Fresh look-ups of owners in a secure lab: their time, and what a flood of them does to remaps, the leader and an agent. */
import { setTimeout as sleep } from "node:timers/promises";
import { coordinatorEndpoints, outsideEndpoints, subscriberName } from "../../services/lab/config-files.ts";
import { readProcessFile } from "../../services/lab/process.ts";
import { BatonClient } from "../../src/sdk/client/client.ts";
import { probeOwners, wrongProbes } from "../support/owner-probe.ts";
import { clientAddress, LabFixture } from "../system/lab-fixture.ts";
import { percentile } from "./ratio.ts";
import { processorMsOf } from "./tracker/processor-time.ts";

export const ownersDefaults = { rounds: 10 } as const;

interface OwnersOptions {
  readonly rounds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The samples of each figure. */
export type OwnersResult = Record<string, number[]>;

/** Each client repeats so many simultaneous look-ups without a pause. */
const loads = {
  "no look-ups": { clients: 0, atOnce: 0 },
  "100 clients, 1 each": { clients: 100, atOnce: 1 },
  "10 clients, 100 each": { clients: 10, atOnce: 100 },
} as const;
const loadMs = 1_000;

export async function benchOwners({ rounds, say, signal }: OwnersOptions): Promise<OwnersResult> {
  await using fixture = await LabFixture.start("bench-owners", { secure: true, edge: "lan" });
  const { plan, directory } = fixture.lab;
  const result: OwnersResult = {};
  for (let round = 0; round < rounds; round++) {
    say(`round ${round + 1} of ${rounds}`);
    for (const [name, load] of Object.entries(loads))
      for (const [figure, value] of Object.entries(await underLoad(fixture, load, signal)))
        result[`${name}: ${figure}`] = [...(result[`${name}: ${figure}`] ?? []), value];
  }
  // These come last, because a drain would wait for their UDP flows.
  const caller = { endpoint: coordinatorEndpoints(plan).join(), identity: directory.identity(subscriberName) };
  for (const fresh of [true, false]) {
    const options = { ...caller, addresses: [fixture.publicAddress], rounds: 100, pauseMs: 20, fresh };
    const probes = await probeOwners(fixture.inside("tracker1"), options);
    result[`fresh ${fresh}: ms`] = probes.map(({ ms }) => ms);
    result[`fresh ${fresh}: wrong answers of ${probes.length}`] = [wrongProbes(probes).length];
  }
  return result;
}

async function underLoad(
  { lab: { plan, directory }, publicAddress: address }: LabFixture,
  { clients, atOnce }: (typeof loads)[keyof typeof loads],
  signal: AbortSignal,
): Promise<Record<string, number>> {
  using flooders = new DisposableStack();
  const connect = (): BatonClient => new BatonClient(outsideEndpoints(plan, directory), { signal });
  let answered = 0;
  const flood = async (client: BatonClient, peerPort: number): Promise<void> => {
    for (; ; answered++) await client.lookupOwner({ address, port: 7000, peer: clientAddress, peerPort });
  };
  // Closing a client ends its look-ups with an error.
  for (const client of Array.from({ length: clients }, () => flooders.use(connect())))
    for (let port = 1; port <= atOnce; port++) flood(client, port).catch(() => undefined);
  using operator = connect();
  const holder = (await operator.listAddresses()).find((one) => one.address === address)?.instance;
  const usedMs = (service: string): number => processorMsOf(readProcessFile(directory.processFile(service))?.pid ?? 0);
  const leader = plan.services.find(({ kind }) => kind === "coordinator")?.name ?? "";
  const read = () => ({ atMs: performance.now(), answered, agent: usedMs(`agent-${holder}`), leader: usedMs(leader) });
  await sleep(loadMs);
  const before = read();
  await sleep(loadMs);
  const after = read();
  const perMs = (name: keyof typeof after): number => (after[name] - before[name]) / (after.atMs - before.atMs);
  const { id } = await operator.createRemap({
    address,
    target: holder === "vm-a" ? "vm-b" : "vm-a",
    policy: { lingerMs: 0 },
  });
  const { phaseAtMs } = await operator.waitForRemap(id, "draining");
  flooders.dispose();
  await operator.waitForRemap(id);
  return {
    "look-ups a second": 1_000 * perMs("answered"),
    "leader, % of a processor": 100 * perMs("leader"),
    "agent, % of a processor": 100 * perMs("agent"),
    "remap until the drain, ms": Number(phaseAtMs.draining) - Number(phaseAtMs.preparing),
  };
}

export function ownersTable(result: OwnersResult): string {
  const rows = Object.entries(result).map(([name, samples]) => {
    const [low, median, high] = [25, 50, 75].map((rank) => percentile(samples, rank).toFixed(1));
    return name.padEnd(52) + (samples.length === 1 ? samples[0] : `${median} (${low} to ${high})`);
  });
  return ["median (quartiles)", ...rows].join("\n");
}
