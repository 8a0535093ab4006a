/** A small cluster: two hosts on a LAN, with certificates. The first is the control host, and holds the address. */
import type { ShardView } from "../../../src/core/api/views.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { type Initialized, type Launch, TypedCluster } from "../../system/secure/typed-cluster.ts";

export const address = "10.77.0.100";

interface SmallClusterOptions {
  readonly name: string;
  /** The folder of an installed package, or of a checkout. */
  readonly checkout: string;
  /** How the first host's services start. */
  readonly first?: Launch;
  readonly signal: AbortSignal;
}

/** Resolves when the second host has a copy of each shard. */
export async function startSmallCluster({ name, checkout, first, signal }: SmallClusterOptions): Promise<TypedCluster> {
  await using onFailure = new AsyncDisposableStack();
  const cluster = onFailure.use(await TypedCluster.create({ name, checkout, controlHosts: 0, edge: "lan" }));
  const init = ["init", "--hosting", "--agent", "--agents", "vm-b", "--directory", cluster.at("vm-a")];
  const initialized = await cluster.done<Initialized>("vm-a", init);
  cluster.start("vm-a", initialized, first);
  for (const { name: host, command } of initialized.joins) await cluster.join(host, command);
  await cluster.eventually("vm-a", ["addresses", "add", `${address}/24`, "--instance", "vm-a", "--edge", "lan"]);
  const isSettled = async (): Promise<boolean> =>
    (await cluster.eventually<ShardView[]>("vm-a", ["cluster", "shards"])).every(
      ({ complete, primary, standby }) => complete && [primary, standby].includes("vm-b"),
    );
  await waitFor(isSettled, { signal, timeoutMs: 300_000, intervalMs: 3_000, what: "the shards to reach vm-b" });
  onFailure.move();
  return cluster;
}
