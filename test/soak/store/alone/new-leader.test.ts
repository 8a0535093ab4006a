/** How soon the nodes of a small cluster find a new leader: real coordinators, and the product's client in simulated nodes. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkHealth } from "../../../../src/cluster/rpc/client/health-client.ts";
import { waitFor } from "../../../../src/runtime/retry.ts";
import { ScaleCluster } from "../../../bench/scale/cluster.ts";

const signal = AbortSignal.timeout(180_000);
const foundWithinMs = 2_000;
let cluster: ScaleCluster;

beforeAll(async () => {
  const size = { agents: 20, addresses: 20, coordinators: 3, nats: 1, gateways: 2, spare: 0 };
  cluster = await ScaleCluster.open(size, signal);
  cluster.startCoordinators();
  await cluster.startNodes();
  for (const endpoint of cluster.endpoints) {
    const isReady = () => checkHealth(endpoint, { signal, deadlineMs: 3_000 }).then((one) => one.ok && one.serving);
    await waitFor(isReady, { signal, timeoutMs: 60_000, what: `the coordinator at ${endpoint}` });
  }
}, 120_000);
afterAll(() => cluster?.[Symbol.asyncDispose]());

/** Time from the moment at which the successor of this term's leader leads until the last node has its state. */
async function foundAfterMs(term: bigint): Promise<number> {
  const servedAtMs = await cluster.served(term, performance.now() - Date.now(), 30_000);
  const tookMs = Math.round(servedAtMs - (await cluster.ledSinceMs()));
  console.log(`the last node had its state ${tookMs} ms after the new leader began`);
  return tookMs;
}

test("nodes find the next leader within 2 s if theirs falls silent", async () => {
  const term = cluster.highestTerm;
  await using _frozen = await cluster.freezeLeader();
  expect(await foundAfterMs(term)).toBeLessThan(foundWithinMs);
});

test("nodes find the next leader within 2 s if theirs is killed, also while another coordinator is down", async () => {
  const term = cluster.highestTerm;
  await cluster.killLeader();
  expect(await foundAfterMs(term)).toBeLessThan(foundWithinMs);
});
