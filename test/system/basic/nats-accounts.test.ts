/** The accounts of NATS keep members out of the coordinators' streams, and pass on what members need (SPEC A7). */
import { randomUUID } from "node:crypto";
import { readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { AckPolicy, type Msg, nanos } from "nats";
import { pino } from "pino";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { inboxOf } from "../../../src/cluster/authority/nats-permissions.ts";
import type { Role } from "../../../src/cluster/authority/role.ts";
import { type FlowStreamLimits, requestFlowStream, serveFlowStream } from "../../../src/cluster/bus/flow-stream.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { isInStoreAccount } from "../../../src/cluster/bus/store-account.ts";
import { NatsUsersFile } from "../../../src/coordinator/authority/nats-users-file.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { nameOf, natsRoles, type SecureNats, startSecureNats } from "../../support/secure-nats.ts";

const { signal } = new AbortController();
const log = pino({ level: "silent" });
const members = natsRoles.filter((role) => role !== "coordinator");
const streamOf = (role: Role): string => (role === "collect" ? "BATON_CLUSTER" : "BATON_FLOWS");
const limits: FlowStreamLimits = { maxAgeMs: 600_000, maxBytes: 1_048_576, keepsMaxBytes: false, replicas: 1 };
/** Streams that only coordinators write, each with one of its subjects. */
const guarded = {
  KV_baton: "$KV.baton.lease.1",
  KV_baton_access: "$KV.baton_access.token.1",
  BATON_REMAPS: "baton.remaps.r1",
  BATON_AUDIT: "baton.audit.remap",
} as const;

async function createStreams(nats: SecureNats): Promise<void> {
  const connection = await nats.connection("coordinator");
  const { streams } = await connection.jetstreamManager();
  for (const bucket of ["baton", "baton_access"]) await NatsKvBucket.open(connection, 1, bucket);
  for (const name of ["remaps", "audit", "flows", "cluster"])
    await streams.add({ name: `BATON_${name.toUpperCase()}`, subjects: [`baton.${name}.*`] });
  for (const name of ["flows", "cluster"]) await connection.jetstream().publish(`baton.${name}.1`, "an event");
}

/**
 * The streams that store something while `act` runs. A stream stores messages in the order of their arrival, so the
 * sequence of a later message shows whether there was another one.
 */
async function writtenBy(nats: SecureNats, act: () => Promise<void>): Promise<string[]> {
  const jetstream = (await nats.connection("coordinator")).jetstream();
  const mark = () => Promise.all(Object.values(guarded).map((subject) => jetstream.publish(subject, "mark")));
  const before = await mark();
  await act();
  return (await mark()).filter(({ seq }, index) => seq - 1 !== before[index]?.seq).map(({ stream }) => stream);
}

/** Makes a permitted request once for each guarded subject as its reply subject, and then awaits an answer to it. */
async function askWithGuardedReplies(nats: SecureNats, role: Role, subject: string, data = ""): Promise<void> {
  const connection = await nats.connection(role);
  for (const reply of Object.values(guarded)) connection.publish(subject, data, { reply });
  const reply = `${inboxOf({ role, name: nameOf(role) })}.${randomUUID()}`;
  await firstMessage(nats, role, reply, async () => connection.publish(subject, data, { reply }));
}

async function firstMessage(nats: SecureNats, role: Role, subject: string, act: () => Promise<unknown>): Promise<Msg> {
  const connection = await nats.connection(role);
  const { promise, resolve } = Promise.withResolvers<Msg>();
  connection.subscribe(subject, { max: 1, callback: (_, message) => resolve(message) });
  await connection.flush();
  await act();
  return await promise;
}

describe("a new secure cluster", () => {
  let nats: SecureNats;

  beforeAll(async () => {
    nats = await startSecureNats();
    await createStreams(nats);
  });

  afterAll(() => nats?.[Symbol.asyncDispose]());

  it.each(members)("stores no answer to the role %s under the reply subject", async (role) => {
    const ask = () => askWithGuardedReplies(nats, role, `$JS.API.STREAM.MSG.GET.${streamOf(role)}`, '{"seq":1}');
    expect(await writtenBy(nats, ask)).toEqual([]);
  });

  it("stores no acknowledgement of a flow event under the reply subject", async () => {
    expect(await writtenBy(nats, () => askWithGuardedReplies(nats, "agent", "baton.flows.1"))).toEqual([]);
  });

  it("stores no pulled message under the reply subject", async () => {
    const { consumers } = await (await nats.connection("view")).jetstreamManager();
    const { name } = await consumers.add("BATON_FLOWS", { ack_policy: AckPolicy.None });
    const pull = () =>
      askWithGuardedReplies(
        nats,
        "view",
        `$JS.API.CONSUMER.MSG.NEXT.BATON_FLOWS.${name}`,
        '{"batch":1,"no_wait":true}',
      );
    expect(await writtenBy(nats, pull)).toEqual([]);
  });

  it.each(members)("starts no push consumer of the role %s that delivers to a stream", async (role) => {
    const connection = await nats.connection(role);
    const { consumers } = await connection.jetstreamManager();
    const push = async (deliver_subject: string): Promise<boolean> => {
      // A consumer waits for a subscription to its subject. People may make one.
      const subscription = connection.subscribe(deliver_subject, { callback: () => undefined });
      const { name } = await consumers.add(streamOf(role), { deliver_subject, ack_policy: AckPolicy.None });
      const { push_bound = false } = await consumers.info(streamOf(role), name);
      subscription.unsubscribe();
      return push_bound;
    };
    const act = async (): Promise<void> => {
      for (const subject of Object.values(guarded)) expect(await push(subject), subject).toBe(false);
    };
    expect(await writtenBy(nats, act)).toEqual([]);
    expect(await push(`${inboxOf({ role, name: nameOf(role) })}.own`)).toBe(true);
  });

  it.each([
    ["coordinator", "baton.remaps.r2", "view"],
    ["agent", "baton.flows.2", "view"],
    ["tracker", "baton.cluster.shard-serving", "operate"],
    ["tracker", "baton.audit.refused", "administer"],
    ["tracker", "baton.resync.vm-a", "agent"],
    ["tracker", "baton.resync-all", "view"],
    ["agent", "baton.resync-all", "agent"],
    ["agent", "baton.resync.vm-b", "view"],
  ] as const)("passes what the %s publishes on %s to a subscription of the role %s", async (from, subject, to) => {
    const text = randomUUID();
    const publish = async () => (await nats.connection(from)).publish(subject, text);
    expect((await firstMessage(nats, to, subject, publish)).string()).toBe(text);
  });

  it("lets a person acknowledge messages of a durable consumer", async () => {
    const connection = await nats.connection("view");
    const { consumers } = await connection.jetstreamManager();
    await consumers.add("BATON_FLOWS", { durable_name: "report", ack_policy: AckPolicy.Explicit });
    const message = await (await connection.jetstream().consumers.get("BATON_FLOWS", "report")).next();
    expect(await message?.ackAck()).toBe(true);
    expect((await consumers.info("BATON_FLOWS", "report")).ack_floor.stream_seq).toBe(1);
  });
});

it("a coordinator creates the flow stream for any tracker, and changes it only for one with its own limits", async () => {
  await using nats = await startSecureNats();
  await using coordinator = nats.bus("coordinator");
  await using tracker = nats.bus("tracker");
  await using agent = nats.bus("agent");
  const { streams } = await (await nats.connection("coordinator")).jetstreamManager();
  const stored = async () => (await streams.info("BATON_FLOWS")).config;
  await expect(requestFlowStream(tracker, limits, "set", signal)).rejects.toThrow("no coordinator has created");
  const stop = new AbortController();
  const serving = serveFlowStream(coordinator, stop.signal);
  await (await coordinator.connection(signal)).flush();
  await requestFlowStream(agent, limits, "keep", signal);
  const longer = { ...limits, maxAgeMs: 2 * limits.maxAgeMs };
  await requestFlowStream(agent, longer, "keep", signal);
  expect(await stored()).toMatchObject({ max_age: nanos(limits.maxAgeMs) });
  const withSources = { ...longer, sources: [{ name: "KV_baton_access" }], subjects: ["other"] };
  await requestFlowStream(tracker, withSources, "set", signal);
  expect(await stored()).toMatchObject({ max_age: nanos(longer.maxAgeMs), subjects: ["baton.flows.*"] });
  expect(await stored()).not.toHaveProperty("sources");
  await expect(requestFlowStream(tracker, { ...limits, maxBytes: -1 }, "set", signal)).rejects.toThrow("not valid");
  await expect(requestFlowStream(tracker, { ...limits, maxBytes: 2 ** 50 }, "set", signal)).rejects.toThrow("storage");
  stop.abort();
  await serving;
  await requestFlowStream(tracker, limits, "set", signal);
});

it("a cluster that began without certificates stores such answers until its streams move to the accounts", async () => {
  await using nats = await startSecureNats((users, tls) => natsConfiguration(users, "nothing", tls));
  const { server, directory, tls, users } = nats;
  await createStreams(nats);
  const ask = () => askWithGuardedReplies(nats, "view", "$JS.API.STREAM.MSG.GET.BATON_FLOWS", '{"seq":1}');
  expect(await writtenBy(nats, ask)).toEqual(Object.keys(guarded));
  await using bus = nats.bus("coordinator");
  expect(await isInStoreAccount(bus)).toBe(false);
  const contents = async () => {
    const { streams } = await (await nats.connection("coordinator")).jetstreamManager();
    return (await streams.list().next()).map(({ config, created, state }) => ({ config, created, state }));
  };
  const before = await contents();
  const files = { file: join(directory, "nats-users.conf"), pidFile: join(directory, "none.pid") };
  await new NatsUsersFile({ ...files, tls, clock: systemClock, log }).write(
    users,
    { plainAccepted: false, revoked: [] },
    true,
  );
  await server.kill();
  renameSync(join(server.storeDirectory, "$G"), join(server.storeDirectory, "BATON"));
  await server.configure(readFileSync(join(directory, "nats-accounts.conf"), "utf8"));
  await server.start();
  await expect.poll(contents, { timeout: 30_000 }).toEqual(before);
  await expect.poll(() => isInStoreAccount(bus), { timeout: 30_000 }).toBe(true);
  await (await nats.connection("view")).flush();
  expect(await writtenBy(nats, ask)).toEqual([]);
});
