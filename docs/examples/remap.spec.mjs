// A vitest suite with a whole cluster in containers.
//   npx vitest run remap.spec.mjs
// It needs the packages baton, vitest and testcontainers, and Docker with the image `baton`: see containers.md.
import { BatonCluster } from "baton/testing";
import { afterAll, beforeAll, expect, test } from "vitest";

const address = "203.0.113.10";
const timeout = 180_000;
let cluster;

const whoAnswers = async () => (await cluster.getOutsideHost().exec(`curl -s ${address}:8080/whoami`)).stdout.trim();

beforeAll(async () => {
  cluster = await new BatonCluster("baton").withAddress(address, "vm-a").withDemoApplication().start();
}, timeout);
afterAll(() => cluster?.stop(), timeout);

test("a remap sends new connections to the target", { timeout }, async () => {
  expect(await whoAnswers()).toBe("vm-a");
  await cluster.remap(address, "vm-b");
  expect(await whoAnswers()).toBe("vm-b");
});

test("the end of a connection is an event", { timeout }, async ({ signal }) => {
  const instance = await whoAnswers();
  const events = await cluster.getEvents();
  expect.assertions(1);
  for await (const { message } of events.connections({ address, from: "all", signal })) {
    if (message.event !== "closed" || message.instance !== instance) continue;
    expect(message).toMatchObject({ peer: "198.51.100.2", port: 8080, end: "closed" });
    break;
  }
});
