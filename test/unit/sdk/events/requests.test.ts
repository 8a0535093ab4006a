/**
 * How many requests the common cases cost. In a cluster of NATS servers, each change of a consumer is a round of consensus, so
 * measure a change that raises a count.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { address, at, bug, Cluster, delay, failing, finish, kinds, otherAddress, pass } from "./cluster.ts";

/** Each kind of request with its count, as in "2 update position". */
function countsOf(requests: readonly string[]): string {
  const kinds = requests.map((request) => /^[a-z]+(?: [a-z]+)?/.exec(request)?.[0] ?? request).sort();
  return [...Map.groupBy(kinds, (kind) => kind)].map(([kind, { length }]) => `${length} ${kind}`).join(", ");
}

/** Each gets a cluster in which the subscription has run once. */
const cases: Record<string, (cluster: Cluster, options: object) => Promise<unknown>> = {
  "a run without events": (cluster, options) => cluster.run(options),
  "three batches": (cluster, options) => {
    cluster.publish("ab", "c", "d");
    return cluster.run(options);
  },
  "an event that fails twice": (cluster, options) => {
    cluster.publish("abc");
    return cluster.run(options, at("b", failing(2)));
  },
  "an exception and the next run": async (cluster, options) => {
    cluster.publish("abc");
    await cluster.run(options, at("b", bug));
    await cluster.run(options);
  },
  "an event of nine seconds": (cluster, options) => {
    cluster.publish("ab");
    return cluster.run(
      options,
      at("a", () => delay(9_000)),
    );
  },
  "a crash and the next run": async (cluster, options) => {
    cluster.publish("abc");
    cluster.start(
      options,
      at("b", (_event, own) => own.crash()),
    );
    await pass(11_000);
    await cluster.run(options);
  },
  "an event that is set aside and delivered again": async (cluster, options) => {
    cluster.publish("a");
    await cluster.run(options, ({ setAside }) => setAside());
    await finish(cluster.events.redeliver("audit", "connections-1-0"));
    await cluster.run(options);
  },
  "a gap": (cluster, options) => {
    cluster.publish("a", "b");
    cluster.stream.expire(1);
    return cluster.run(options);
  },
  "twelve seconds with messages of another address": async (cluster, options) => {
    const subscriber = cluster.start(options);
    await pass(500);
    cluster.publishAt(otherAddress, "x");
    await pass(11_500);
    await subscriber.stop();
  },
  "the list": (cluster) => finish(cluster.events.subscriptions()),
};

async function costOf(name: string, kind: object): Promise<string> {
  const [cluster, options] = [new Cluster(), { ...kind, address }];
  await cluster.run(options);
  await pass(10);
  cluster.server.requests.length = 0;
  await cases[name]?.(cluster, options);
  await pass(10);
  return countsOf(cluster.server.requests);
}

const recorded = readFileSync(join(import.meta.dirname, "request-counts.txt"), "utf8").split("\n");

describe.each(kinds)("for %s", (reader, kind) => {
  it.each(Object.keys(cases))("%s costs the requests in request-counts.txt", async (name) => {
    const label = `${reader}, ${name}: `;
    expect(label + (await costOf(name, kind))).toBe(recorded.find((line) => line.startsWith(label)));
  });
});
