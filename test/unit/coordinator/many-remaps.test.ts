/** Many remaps that are requested together. */
import { expect, test } from "vitest";
import { placeMs, placesMax } from "../../../src/coordinator/remaps/start-queue.ts";
import { GatewayProjection, repeatedProofsMax } from "../../../src/coordinator/state/gateway-projection.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { AddressRemaps } from "../../../src/core/remap/address-remaps.ts";
import type { ProjectionConfig } from "../../../src/core/remap/projection.ts";
import type { RemapState } from "../../../src/core/remap/record.ts";
import { proofsMax } from "../../../src/host/dataplane/gateway/gateway-check.ts";
import { FakeCluster, ip, publicA, servingCluster } from "../../support/fake-cluster.ts";

/** Each instance has one address, and asks to move it to `target`, or to its neighbour. */
async function requested(instances: number, target?: string) {
  const cluster = new FakeCluster({ instances });
  cluster.connectAll();
  await cluster.settle();
  const names = cluster.agents.map(({ name }) => name);
  const addressOf = (index: number) => ip(`203.0.113.${10 + index}`);
  for (const [index, name] of names.entries()) await cluster.addAddress(addressOf(index), name);
  cluster.slowStore = true;
  cluster.slowTracker = true;
  const asked = names.map((_, index) => cluster.create(addressOf(index), target ?? names.at(index - 1) ?? ""));
  await cluster.flush();
  // All writes are in flight together, or the answers would never come.
  while (cluster.finishWrite());
  const answers = await Promise.all(asked);
  return { cluster, answers, remaps: answers.flatMap((answer) => (answer.ok ? [answer.value] : [])) };
}

test("remaps that are stored together get different links and private addresses", async () => {
  const { cluster } = await requested(8);
  expect(new Set([...cluster.stored().values()].map(({ owners }) => owners[0]?.link)).size).toBe(8);
  const { remaps, answers } = await requested(8, "vm-a");
  expect(new Set(remaps.map(({ targetPrivate }) => targetPrivate)).size).toBe(remaps.length);
  expect(answers.at(-1)).toMatchObject({ error: { code: "NO_FREE_PRIVATE" } });
});

test("a few remaps begin at a time, slow ones make room, and one that waits can be aborted", async () => {
  const { cluster, remaps } = await requested(2 * placesMax + 2);
  const begun = (): number => remaps.filter(({ id }) => cluster.remap(id).waitingFor.length > 0).length;
  expect(begun()).toBe(placesMax);
  await cluster.tick(placeMs);
  expect(begun()).toBe(2 * placesMax);
  void cluster.remaps.command(remaps.at(-1)?.id ?? "", { kind: "abort", by: "test" }, "test");
  await cluster.until(() => cluster.cluster.openRemaps().length === 0);
  expect(remaps.map(({ id }) => cluster.remap(id).phase)).toEqual([
    ...Array(remaps.length - 1).fill("completed"),
    "aborted",
  ]);
});

test("the next leader begins the remaps that were waiting", async () => {
  const { cluster, remaps } = await requested(2 * placesMax);
  cluster.lead();
  cluster.connectAll();
  await cluster.until(() => cluster.cluster.openRemaps().length === 0);
  expect(remaps.map(({ id }) => cluster.remap(id).phase)).toEqual(Array(2 * placesMax).fill("completed"));
});

/** Projects two more copies of a remap than `max`, and removes the first: the oldest that waited then gets its proof. */
function expectProofAfterWaiting(
  config: ProjectionConfig,
  max: number,
  copyOf: (id: string, address: IpAddress) => AddressRemaps,
) {
  const addresses = new Map<string, AddressRemaps>();
  const projection = new GatewayProjection(config, (address) => addresses.get(address));
  for (let index = 0; index <= max + 1; index++) {
    const address = ip(`198.18.${index >> 8}.${index & 255}`);
    addresses.set(address, copyOf(`r${index}`, address));
    projection.touch(address);
  }
  const hasNext = (): boolean => projection.state().proofs.some(({ id }) => id.includes(`r${max}`));
  expect([projection.state().proofs.length, hasNext()]).toEqual([max, false]);
  addresses.delete("198.18.0.0");
  projection.touch(ip("198.18.0.0"));
  expect([projection.state().proofs.length, hasNext()]).toEqual([max, true]);
}

function renamed({ record, live }: RemapState, id: string, address: IpAddress): RemapState {
  const owners = record.owners.map((owner) => ({ ...owner, remap: id }));
  return { record: { ...record, id, address, owners }, live: { ...live, linksUp: true } };
}

test("proofs beyond a gateway's limit wait until others have ended", async () => {
  const { cluster } = (await requested(2)).cluster;
  const { base, pending = expect.fail("no remap is preparing") } =
    cluster.addressRemaps(publicA) ?? expect.fail("no addressRemaps");
  expectProofAfterWaiting(cluster.config, proofsMax, (id, address) => ({
    base: { ...base, address },
    flipped: [],
    pending: renamed(pending, id, address),
  }));
});

test("a drain beyond the limit of repeated proofs gets them when another one has ended", async () => {
  const serving = await servingCluster();
  await serving.created(publicA, "vm-b");
  await serving.settle();
  const { base, flipped } = serving.cluster.addressRemaps(publicA) ?? expect.fail("no addressRemaps");
  expectProofAfterWaiting(serving.cluster.config, repeatedProofsMax, (id, address) => ({
    base: { ...base, address },
    flipped: flipped.map((state) => renamed(state, id, address)),
  }));
});

test("a remap is published once for each phase, and again if a wait lasts", async () => {
  const cluster = await servingCluster();
  await cluster.created(publicA, "vm-b");
  await cluster.settle();
  expect(cluster.published.map(({ phase }) => phase)).toEqual(["preparing", "arming", "switching", "draining"]);
  cluster.slowTracker = true;
  const { id } = await cluster.created(publicA, "vm-c");
  await cluster.tick(200);
  expect(cluster.remap(id).waitingFor).not.toEqual([]);
  expect(cluster.published.findLast((remap) => remap.id === id)).toEqual(cluster.remap(id));
});
