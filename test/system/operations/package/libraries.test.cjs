/** A suite for Jest. ../package.test.ts runs it in a project that has the npm package, beside a secure cluster. */
const { expect, test } = require("@jest/globals");
const { BatonClient, CallFailed, isInDoubt } = require("baton/client");
const { BatonEvents } = require("baton/events");
const { BatonCluster } = require("baton/testing");

const patientMs = 60_000;

async function callCluster() {
  const client = new BatonClient();
  try {
    // The client loads the code of these two calls when they are made.
    expect(await client.listShards()).not.toHaveLength(0);
    const refusal = await client.drainHost({ instance: "nobody" }).catch((error) => error);
    expect(refusal).toBeInstanceOf(CallFailed);
    expect([refusal.code, isInDoubt(refusal)]).toEqual(["UNKNOWN_INSTANCE", false]);
  } finally {
    client.close();
  }
}

async function readEvent() {
  const events = await BatonEvents.connect();
  try {
    const subscription = events.audit({ from: "all" })[Symbol.asyncIterator]();
    expect((await subscription.next()).value.sequence).toBeGreaterThan(0);
    await subscription.return();
  } finally {
    await events.close();
  }
}

test("baton/client calls the cluster", callCluster, patientMs);

test("baton/events reads an event", readEvent, patientMs);

test("the libraries understand the errors of Node.js, which come from outside Jest's sandbox", () => {
  expect(() => new BatonClient({ identity: "missing.json" })).toThrow("can't be read (ENOENT)");
});

test(
  "baton/testing loads testcontainers",
  async () => {
    const start = new BatonCluster("unused").start({ signal: AbortSignal.abort(new Error("it has loaded")) });
    await expect(start).rejects.toThrow("it has loaded");
  },
  patientMs,
);
