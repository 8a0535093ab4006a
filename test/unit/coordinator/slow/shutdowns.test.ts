/** The drain at shutdown, at real coordinators in simulated time. vm-a has two addresses. */
import { expect, test } from "vitest";
import { drainToProto, readDrainOrder, readOwnEvacuation } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import type { EvacuationOrder } from "../../../../src/core/api/evacuation.ts";
import type { TestOutcome, TestQuery } from "../../../../src/core/serving/test-connections.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import type { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { allRemaps, answerTo, holders, remapRequest, twoAddresses } from "../../../support/simulated-requests.ts";

const drain = (resume: boolean): EvacuationOrder => readDrainOrder(drainToProto({ source: "vm-a", resume }), false);
const shutdown = (source: string): EvacuationOrder =>
  readOwnEvacuation({ source, withinMs: 60_000, idempotencyKey: "key", requestedBy: source });

async function run(cluster: SimulatedCluster, order: EvacuationOrder): Promise<void> {
  expect(await answerTo(cluster, (leader) => leader.evacuations.start(order))).toMatchObject({ ok: true });
  await cluster.clock.advance(15_000);
}

async function serving(...cordoned: string[]): Promise<SimulatedCluster> {
  const cluster = await twoAddresses();
  for (const name of ["vm-a", "vm-b", "vm-c"])
    Object.assign(cluster.node(name), { listeners: [{ port: "tcp/443", address: ip("0.0.0.0") }] }).report();
  for (const name of cordoned) await cluster.ask((leader) => leader.cordonInstance(name, true, "ops"));
  await cluster.clock.advance(100);
  return cluster;
}

/** vm-b is the only other host, and keeps a connection from before the resume of vm-a. */
async function resumed(): Promise<SimulatedCluster> {
  const cluster = await serving("vm-c");
  await run(cluster, drain(false));
  cluster.node("vm-b").open(publicA, 1);
  await run(cluster, drain(true));
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  return cluster;
}

test("a shutdown takes a target that still has connections from before a resume (V16)", async () => {
  const cluster = await resumed();
  await run(cluster, shutdown("vm-a"));
  expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
});

test("a shutdown takes a target that still has connections from before a user's remap (V16)", async () => {
  const cluster = await serving("vm-c");
  cluster.node("vm-a").open(publicA, 1);
  await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-b")));
  await cluster.clock.advance(15_000);
  await run(cluster, shutdown("vm-b"));
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test("a shutdown resets the connections of an earlier remap before its limit (V16)", async () => {
  const cluster = await resumed();
  await run(cluster, shutdown("vm-b"));
  const open = async () => (await allRemaps(cluster)).filter(({ phase }) => phase === "draining");
  expect(await open()).toMatchObject([{ source: "vm-b", policy: { onDeadline: "cut" }, flows: { cut: 0 } }]);
});

test.each<[TestOutcome, string[]]>([
  ["passed", ["vm-c", "vm-c"]],
  ["refused", ["vm-b", "vm-c"]],
])("a shutdown avoids a target whose test connection fails, if that of another has %s (V16)", async (ofC, expected) => {
  const cluster = await serving();
  let tests = 0;
  for (const [name, outcome] of Object.entries({ "vm-a": "passed", "vm-b": "refused", "vm-c": ofC } as const))
    Object.assign(cluster.node(name).session ?? {}, {
      askTests({ requests }: TestQuery, answer: (outcomes: TestOutcome[]) => void) {
        tests++;
        answer(requests.map(() => outcome));
        return new DisposableStack();
      },
    });
  cluster.node("vm-a").open(publicA, 1);
  await run(cluster, shutdown("vm-a"));
  expect(await holders(cluster)).toEqual(expected);
  const before = tests;
  await run(cluster, shutdown("vm-a"));
  expect([before <= 8, tests]).toEqual([true, before]);
});
