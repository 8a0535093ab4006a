/** What each role may do in NATS, as nats-server itself decides it, and whose flow events a tracker takes (SPEC A7, A8). */
import { randomUUID } from "node:crypto";
import { connect, type NatsConnection } from "nats";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { accessOf } from "../../../src/cluster/authority/nats-permissions.ts";
import type { Role } from "../../../src/cluster/authority/role.ts";
import { encodeFlowEventBatch } from "../../../src/cluster/rpc/codec/flow-event-codec.ts";
import { flowStreamName, flowSubject, flowSubjects } from "../../../src/core/flow/events.ts";
import { covers, natsRows } from "../../check/access.ts";
import { nameOf, natsRoles, type SecureNats, startSecureNats } from "../../support/secure-nats.ts";

/** Tried besides the subjects of the table. */
const subjects = [
  "$KV.baton.lease.1",
  "$KV.baton.epoch.1",
  "$KV.baton.remap.r1.1",
  "$KV.baton_access.token.1",
  "$JS.API.STREAM.CREATE.BATON_FLOWS",
  "$JS.API.STREAM.UPDATE.BATON_FLOWS",
  "$JS.API.STREAM.DELETE.BATON_FLOWS",
  "$JS.API.STREAM.INFO.KV_baton",
  "$JS.API.STREAM.INFO.KV_baton_access",
  "$JS.FC._.account.KV_baton_access.consumer.1",
  "$JS.ACK._.account.KV_baton_access.consumer.1.1.1.1.0",
  "$JS.ACK.KV_baton_access.consumer.BATON_FLOWS.1.1.1.0",
  "baton.remaps.r1",
  "baton.audit.remap",
  "baton.flows.1",
  "baton.connections.10-0-1-100.vm-b",
  "$JS.API.CONSUMER.DELETE.BATON_CONNECTIONS.audit",
  "baton.resync.vm-b",
  "baton.cluster.shard-serving",
  "_INBOX.agent.vm-b.1",
];

const verbs = ["publish", "subscribe"] as const;
const attempts = [...natsRows, ...subjects.flatMap((subject) => verbs.map((verb) => [verb, subject] as const))];

describe("NATS in a secure cluster", () => {
  const { signal } = new AbortController();
  let nats: SecureNats;

  beforeAll(async () => {
    nats = await startSecureNats();
  });

  afterAll(() => nats?.[Symbol.asyncDispose]());

  /** The server reports a violation before it answers the flush. */
  async function isRefused(role: Role, act: (connection: NatsConnection) => void): Promise<boolean> {
    const connection = await nats.connection(role);
    let refused = false;
    const status = connection.status();
    const watching = (async () => {
      for await (const { type, data } of status)
        if (String(type) === "error" && /PERMISSIONS/.test(String(data))) refused = true;
    })();
    act(connection);
    await connection.flush();
    await connection.flush();
    (status as unknown as { stop(): void }).stop();
    await watching;
    return refused;
  }

  const cells = natsRoles.flatMap((role) =>
    attempts.map(([verb, row]) => {
      const subject = row.replace(/\bNAME\b/, nameOf(role)).replace(/[*>]/g, "any");
      const isAllowed = accessOf({ role, name: nameOf(role) })[verb].some((pattern) => covers(pattern, subject));
      return [role, isAllowed ? "may" : "may not", verb, subject] as const;
    }),
  );

  it.each(cells)("%s %s %s %s", async (role, allowed, verb, subject) => {
    const refused = await isRefused(role, (connection) => {
      if (verb === "publish") connection.publish(subject, Buffer.alloc(0));
      else connection.subscribe(subject, { callback: () => undefined }).unsubscribe(1);
    });
    expect(refused).toBe(allowed === "may not");
  });

  it("lets an agent publish connection events only in its own name (T5)", async () => {
    const publish = (name: string) => isRefused("agent", (to) => to.publish(`baton.connections.10-0-1-100.${name}`));
    const own = nameOf("agent");
    expect([await publish(own), await publish("other"), await publish(`other.${own}`)]).toEqual([false, true, true]);
  });

  it("lets only coordinators publish leases, epochs, remaps and tokens, and configure streams", () => {
    const writes = cells.filter(
      ([, allowed, verb, subject]) =>
        allowed === "may" && verb === "publish" && /^\$KV\.|\.STREAM\.(CREATE|UPDATE|DELETE)\./.test(subject),
    );
    expect(new Set(writes.map(([role]) => role))).toEqual(new Set(["coordinator"]));
  });

  it("refuses a client without a key, such as a gateway, and one without TLS", async () => {
    const { authority, natsSeed } = await nats.enrolment.enrol({ role: "gateway", name: "gw1" });
    expect(natsSeed).toBeUndefined();
    const options = { servers: nats.server.servers, reconnect: false };
    await expect(connect({ ...options, tls: { ca: authority } })).rejects.toThrow(/authorization/i);
    await expect(connect(options)).rejects.toThrow();
  });

  it("shows a tracker that a flow event comes from another instance than it names", async () => {
    await using coordinator = nats.bus("coordinator");
    await using agent = nats.bus("agent");
    await using tracker = nats.bus("tracker");
    const limits = { maxAgeMs: 60_000, maxBytes: 1_048_576, duplicateWindowMs: 10_000, replicas: 1 };
    await coordinator.ensureStream({ name: flowStreamName, subjects: [flowSubjects], ...limits }, signal);
    for (const instance of ["vm-a", "vm-b", ""]) {
      const batch = {
        instance,
        boot: instance === "" ? "" : "00".repeat(16),
        shard: 1,
        sequence: 1n,
        body: { kind: "tick" },
      } as const;
      await agent.publish(flowSubject(1), encodeFlowEventBatch(batch), { messageId: randomUUID(), signal });
    }
    const faults: (string | undefined)[] = [];
    const wanted = { stream: flowStreamName, subject: flowSubject(1), from: 1n, signal, batchMax: 10 };
    for await (const messages of tracker.consume(wanted)) {
      faults.push(...messages.map(({ fault }) => fault));
      if (faults.length >= 3) break;
    }
    expect(faults).toEqual([
      undefined,
      "the agent vm-a has posed as vm-b",
      "the agent vm-a has posed as a coordinator",
    ]);
  });
});
