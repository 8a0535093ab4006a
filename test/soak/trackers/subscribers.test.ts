/** Subscribers through an upgrade, at several NATS servers, and in cases that take long. */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import { unpackCheckout } from "../../support/checkout.ts";
import { killed } from "../../support/killed.ts";
import { address, beginCluster, expectCopies } from "../../system/secure/grown-cluster.ts";
import { Person } from "../../system/secure/standard-clients.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";
import { addWorkingCollector } from "../../system/subscribers/added-collector.ts";
import {
  readerScript,
  servers,
  startEventSource,
  startReader,
  stored,
  until,
} from "../../system/subscribers/event-source.ts";

const audit = { durable: "audit" };

function readAt(cluster: TypedCluster, identity: string, options: object) {
  const inside = cluster.inside("gw1", { env: { BATON_IDENTITY: identity } });
  return startReader([...inside, process.execPath, readerScript, JSON.stringify(options)]);
}

it("a secure cluster of version 0.5.0 keeps its positions, and gets the new permissions while NATS runs", async () => {
  using released = await unpackCheckout("09e86b60");
  await using cluster = await TypedCluster.create({ name: "baton-t-subup", checkout: released.root });
  await beginCluster(cluster);
  const carol = new Person(cluster, "gw1", await cluster.done("c1", ["users", "add", "carol"]));
  const old = [process.execPath, readerScript, JSON.stringify({ ...audit, follow: false }), released.root];
  let before = "";
  await until("version 0.5.0 has read events", async () => {
    before = (await carol.run(old, { BATON_IDENTITY: carol.identity })).stdout;
    return before !== "";
  });
  cluster.defaults = {};
  expect((await carol.baton("subscriptions")).stderr).toContain("upgrade the coordinators");
  await cluster.client.close("at-a");
  await using reader = readAt(cluster, carol.identity, audit);
  await until("the new library reads at the old cluster", () => reader.lines.length > 0);
  expect(before.split("\n")).not.toContain(reader.lines[0]);

  await cluster.restart("c1", "coordinator");
  await until("carol can list", async () =>
    /audit +carol .* process/.test((await carol.baton("subscriptions")).stdout),
  );
  await addWorkingCollector(cluster, "logs");
  const count = reader.lines.length;
  await cluster.connect("later", address);
  await until("the reader has outlasted the reloads", () => reader.lines.length > count);
});

it("collectors, replicas and waiting processes work at three control hosts, and outlast one", async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-subha", controlHosts: 3 });
  await beginCluster(cluster);
  for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
  await expectCopies(cluster, "c1", ["c1", "c2", "c3"]);
  const identity = await addWorkingCollector(cluster, "logs");
  await using first = readAt(cluster, identity, audit);
  await using replica = readAt(cluster, identity, { durable: "billing", shared: true });
  await until("both read", () => first.lines.length > 0 && replica.lines.length > 0);
  await using second = readAt(cluster, identity, audit);
  await until("the second waits", () => second.notices.join().includes("waiting"));
  await cluster.powerOff("c1");
  await killed(first.child);
  await cluster.client.close("at-a");
  await until("the second reads", () => second.lines.some((id) => !first.lines.includes(id)));
  await until("the replica has the same events", () => second.lines.every((id) => replica.lines.includes(id)));
}, 900_000);

it.concurrent.each(servers)(
  "a frozen process loses its subscription at %s nats-server, and then waits",
  async (_name, program) => {
    await using source = await startEventSource(program);
    const first = source.start("view", audit);
    await source.publish("a");
    await until("the first reads", () => first.lines.length > 0);
    first.child.kill("SIGSTOP");
    const second = source.start("view", audit);
    await source.publish("b");
    await until("the second reads", () => second.lines.includes("b"));
    first.child.kill("SIGCONT");
    await until("the first waits", () => first.notices.join().includes("waiting"));
    await killed(second.child);
    await source.publish("c");
    await until("the first reads again", () => first.lines.includes("c"));
  },
);

it.concurrent.each(servers)(
  "a slow replica keeps its batch at %s nats-server, and outlasts a crash of it",
  async (_name, program) => {
    await using source = await startEventSource(program);
    const shared = { ...audit, shared: true };
    await source.publish("a");
    const slow = (await source.as("view")).connections(shared);
    await slow.next();
    const other = stored(await source.as("view"), shared);
    // Longer than NATS waits for an acknowledgement.
    await delay(15_000);
    const next = slow.next();
    expect(await other).toBe("");
    await source.nats.server.kill();
    await source.nats.server.start();
    await until("the agent is back", async () =>
      (await source.nats.connection("agent")).rtt().then(
        () => true,
        () => false,
      ),
    );
    await source.publish("b");
    expect((await next).value?.message.id).toBe("b");
  },
);
