/** A simulated cluster in which vm-a holds two addresses, and the steps that tests of requests share. */
import { onTestFinished } from "vitest";
import type { Coordinator } from "../../src/coordinator/coordinator.ts";
import { readEnvelope } from "../../src/coordinator/store/stored.ts";
import type { EvacuationOrder } from "../../src/core/api/evacuation.ts";
import { defaultPolicy, type RemapPolicy } from "../../src/core/api/policy.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import type { Result } from "../../src/core/api/result.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { RemapRequest } from "../../src/core/remap/plan.ts";
import { publicA, publicB } from "./fake-cluster.ts";
import { SimulatedCluster } from "./simulated-cluster.ts";

export const quickPolicy: RemapPolicy = { ...defaultPolicy, lingerMs: 500 };

/** Three instances with two private addresses each. */
export async function twoAddresses(): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ instances: 3 });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  for (const address of [publicA, publicB])
    await cluster.ask((leader) => leader.addAddress({ address, instance: "vm-a" }, "test"));
  await cluster.clock.advance(100);
  return cluster;
}

export function remapRequest(address: IpAddress, target: string, change: Partial<RemapRequest> = {}): RemapRequest {
  return { address, target, policy: quickPolicy, requestedBy: "test", idempotencyKey: `key.${address}`, ...change };
}

export function evacuationOrder(change: Partial<EvacuationOrder> = {}): EvacuationOrder {
  const order = { source: "vm-a", to: [], policy: quickPolicy, parallel: 1, confirmed: [] };
  return { ...order, idempotencyKey: "key", requestedBy: "ops", ...change };
}

/** Like `cluster.ask`, but returns a refusal too. */
export async function answerTo<T>(
  cluster: SimulatedCluster,
  request: (leader: Coordinator) => Promise<Result<T>>,
): Promise<Result<T>> {
  return await cluster.clock.finish("the leader's answer", request((await cluster.leader()).coordinator));
}

/** Oldest first. */
export async function allRemaps(cluster: SimulatedCluster): Promise<readonly Remap[]> {
  const query = { address: undefined, openOnly: false, pageSize: 0, pageToken: "" };
  return (await cluster.ask((leader) => leader.listRemaps(query))).items.toReversed();
}

/** The instance of each address, in the order of the addresses. */
export async function holders(cluster: SimulatedCluster): Promise<readonly string[]> {
  const { items } = await cluster.ask((leader) => leader.listAddresses({ instance: "", pageSize: 0, pageToken: "" }));
  return items.map(({ instance }) => instance);
}

export function storedKeys({ store }: SimulatedCluster, prefix: string): readonly string[] {
  return [...store.entries.values()].flatMap(({ key, value }) => (key.startsWith(prefix) && value ? [key] : []));
}

/** The actions that were stored with keys of this prefix, each with its requester. */
export function storedAudits({ store }: SimulatedCluster, prefix: string): readonly string[] {
  return [...store.entries.values()].flatMap(({ key, value }) => {
    const audit = key.startsWith(prefix) && value ? readEnvelope(key, value).audit : undefined;
    return audit === undefined ? [] : [`${audit.action} by ${audit.entry["by"]}`];
  });
}

/** Crashes the leader right after the store has taken so many further records, and loses its other writes in flight. */
export function crashAfterRecords(cluster: SimulatedCluster, count: number): { readonly hasCrashed: boolean } {
  const { store, leaders } = cluster;
  const [leader] = leaders;
  if (leader === undefined) throw new Error("no coordinator leads");
  const write = store.write.bind(store);
  let left = count;
  store.write = (key, value): void => {
    write(key, value);
    if (value === undefined || key.startsWith("lease.") || --left !== 0) return;
    leader.crash();
    leader.bucket.cutOff();
  };
  return leader;
}
