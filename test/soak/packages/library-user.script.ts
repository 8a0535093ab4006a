/**
 * A program that uses only what `baton/client` and `baton/events` had in version 0.4.0:  CHECKOUT IDENTITY ADDRESS
 * It takes the libraries from the checkout. For each line of input, it adds, moves and removes the address, and prints what it saw.
 */
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import type * as Client from "../../../src/sdk/client/client.ts";
import type * as Events from "../../../src/sdk/events/events.ts";

const [root, identity = "", address = ""] = process.argv.slice(2);
const { BatonClient, CallFailed }: typeof Client = await import(`${root}/src/sdk/client/client.ts`);
const { BatonEvents }: typeof Events = await import(`${root}/src/sdk/events/events.ts`);
const patienceMs = 90_000;
const pollMs = 250;

const client = new BatonClient([], { identity });
const events = await BatonEvents.connect([], { identity });

/** Reads in the background, where an error ends the program. Returns a function that waits for a matching item. */
function follow<T>(name: string, source: AsyncIterable<T>): (matches: (item: T) => unknown) => Promise<T> {
  const items: T[] = [];
  void (async () => {
    for await (const item of source) items.push(item);
    throw new Error(`${name} has ended`);
  })();
  return async (matches) => {
    for (const endMs = performance.now() + patienceMs; performance.now() < endMs; await delay(pollMs)) {
      const found = items.find(matches);
      if (found !== undefined) return found;
    }
    throw new Error(`none of the ${items.length} items of ${name} matches ${matches}`);
  };
}

/** In both versions, a watch fails while the only coordinator restarts. */
async function* watch(): AsyncGenerator<Client.ClusterChange> {
  for (; ; await delay(pollMs))
    try {
      return yield* client.watchCluster();
    } catch (error) {
      if (!(error instanceof CallFailed && error.unreachable)) throw error;
    }
}

const inRemaps = follow("remaps()", events.remaps({ from: "all" }));
const inAudit = follow("audit()", events.audit({ from: { after: 0 } }));
const inCluster = follow("cluster()", events.cluster({ from: { last: 1_000 } }));
const inFlows = follow("flows()", events.flows({ from: { since: new Date(0) } }));
const inWatch = follow("watchCluster()", watch());

let previousRoundAtMs = 0;
for await (const _ of createInterface({ input: process.stdin })) {
  await client.addAddress(address, "vm-a", undefined, { edge: "lan" });
  const { id } = await client.createRemap({ address, target: "vm-b", policy: { lingerMs: 200 } });
  const { outcome } = await client.waitForRemap(id);
  const published = await inRemaps(({ message }) => message.id === id && message.outcome);
  const audited = await inAudit(({ message }) => Object.values(message).includes(id));
  await inWatch(({ remaps }) => remaps?.rows.some((remap) => remap.id === id));
  await inCluster(({ atMs }) => atMs > previousRoundAtMs);
  await inFlows(({ atMs, message: { body } }) => atMs > previousRoundAtMs && "rows" in body && [...body.rows].length);
  await client.removeAddress(address);
  // The client validates each answer.
  await Promise.all([client.listAddresses(), client.listRemaps(), client.listMembers(), client.shards()]);
  const seen = {
    outcomes: [outcome, published.message.outcome],
    action: audited.message.action,
    instances: (await client.listInstances()).map(({ name }) => name),
    refusal: await client
      .createRemap({ address, target: "vm-b" })
      .catch((error) => error instanceof CallFailed && error.code),
  };
  previousRoundAtMs = Date.now();
  console.log(JSON.stringify(seen));
}
process.exit();
