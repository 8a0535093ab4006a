/** Coordinators replace the authority, with a real store and a clock that the test sets (SPEC A10). */
import { randomUUID, X509Certificate } from "node:crypto";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { createKeyPair } from "../../../src/cluster/authority/key-pair.ts";
import { createNatsKey } from "../../../src/cluster/authority/nats-key.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import { hashSecret, parseToken, type Token } from "../../../src/cluster/authority/token.ts";
import { generationOf, generationsIn } from "../../../src/cluster/authority/trusted-authorities.ts";
import type { KvBucket } from "../../../src/cluster/bus/kv.ts";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { type AuthorityKeys, ClusterAuthority } from "../../../src/coordinator/authority/cluster-authority.ts";
import { Enrolment } from "../../../src/coordinator/authority/enrolment.ts";
import { patienceMs, settleMs } from "../../../src/coordinator/authority/rotation.ts";
import type { Result } from "../../../src/core/api/result.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { startNatsServer, type TestNatsServer } from "../../support/nats-server.ts";
import { quietLog } from "../../support/tracker.ts";

const { publicKey } = createKeyPair();
const finish = { begin: true, finish: true, force: false };

interface Member extends Subject {
  certificate: string;
}

function accepted<T>(reply: Result<T>): T {
  if (!reply.ok) throw new Error(reply.error.message);
  return reply.value;
}

describe("a rotation of the authority (A10)", () => {
  let server: TestNatsServer;
  let bus: NatsBus;
  let bucket: KvBucket;
  let enrolment: Enrolment;
  let authority: ClusterAuthority;
  let [c1, agent, alice] = [] as unknown as [Member, Member, Member];
  let [passedMs, natsOutside, stop, running] = [0, [] as string[], new AbortController(), [] as Promise<void>[]];
  const nowMs = Date.now();

  beforeAll(async () => {
    server = await startNatsServer();
    bus = connectBus({ servers: server.servers, name: "rotation" });
  });

  afterAll(async () => {
    await bus?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  function coordinator(keys: AuthorityKeys, known: Readonly<Record<string, string>> = {}): ClusterAuthority {
    const settings = { coordinators: [], trackers: [], nats: [], seeds: [], fabric: [], publicPrefixes: [], shards: 1 };
    return new ClusterAuthority({
      ...{ keys, known, log: quietLog, audit: () => {}, onRecords: () => {}, onNatsUsers: async () => {} },
      ...{ natsChecksKeys: async () => true, natsRefusing: async () => [], natsHasAccounts: async () => true },
      natsOutside: async () => natsOutside,
      openBucket: async () => bucket,
      settings: () => settings,
      clock: { ...systemClock, nowMs: () => nowMs + passedMs, monotonicMs: () => passedMs },
    });
  }

  beforeEach(async () => {
    [passedMs, natsOutside, stop] = [0, [], new AbortController()];
    enrolment = await Enrolment.begin({ cluster: "test", plainAccepted: false, coordinators: ["127.0.0.1:1"], nowMs });
    c1 = await enrolment.enrol({ role: "coordinator", name: "c1" });
    agent = await enrolment.enrol({ role: "agent", name: "vm-a" });
    alice = await enrolment.enrol({ role: "view", name: "alice" });
    bucket = await NatsKvBucket.open(await bus.connection(stop.signal), 1, randomUUID());
    authority = coordinator(enrolment.keys, enrolment.records);
    running = [authority.run(stop.signal)];
  });

  afterEach(async () => {
    stop.abort();
    await Promise.all(running);
  });

  const serialOf = ({ certificate }: Member): string => new X509Certificate(certificate).serialNumber;

  /** Does what a running member does. */
  async function follow(...members: Member[]): Promise<void> {
    for (const member of members) {
      passedMs += 1_000;
      const trusted = generationsIn((await authority.offeredAuthority(member.role)).authority).newest;
      const report = async () => {
        const progress = { serial: serialOf(member), trusted, issuer: generationOf(member.certificate) };
        return accepted(await authority.rotation.report(member, progress));
      };
      if (!(await report())) continue;
      member.certificate = accepted(await authority.renew(member, publicKey, { serial: serialOf(member) }));
      await report();
    }
  }

  /** The phase and what it waits for, after so much time without news. */
  async function stateAfter(ms: number): Promise<string> {
    await authority.rotation.advance();
    passedMs += ms;
    await authority.rotation.advance();
    const view = await authority.rotation.underWay();
    return view === undefined ? "ended" : [view.phase, ...view.awaited.map(({ name }) => name)].join(" ");
  }

  async function reachRenewing(order = finish): Promise<void> {
    accepted(await authority.rotation.order(order, "root"));
    await follow(c1, agent);
    expect(await stateAfter(settleMs)).toMatch(/^renewing/);
  }

  it("waits in each phase for those who must follow, and renews the coordinators last", async () => {
    accepted(await authority.rotation.order(finish, "root"));
    await follow(c1, alice);
    expect(await stateAfter(10 * patienceMs)).toBe("trusting vm-a");
    await follow(agent);
    expect(await stateAfter(settleMs - 1)).toBe("trusting");
    expect([c1, agent, alice].map(({ certificate }) => generationOf(certificate))).toEqual([1, 1, 1]);
    expect(await stateAfter(1)).toBe("renewing vm-a alice");
    await follow(c1, agent);
    expect(await stateAfter(10 * patienceMs)).toBe("renewing alice");
    expect([c1, agent].map(({ certificate }) => generationOf(certificate))).toEqual([1, 2]);
    natsOutside = ["nats:4222"];
    await follow(alice);
    expect(await stateAfter(0)).toBe("switching c1 nats:4222");
    await follow(c1);
    accepted(await authority.rotation.order({ ...finish, force: true }, "root"));
    expect(await stateAfter(10 * patienceMs)).toBe("switching nats:4222");
    natsOutside = [];
    expect(await stateAfter(settleMs)).toBe("ended");
    expect(generationsIn((await authority.offeredAuthority("agent")).authority)).toEqual({ oldest: 2, newest: 2 });
    expect(authority.users).toHaveLength(3);
  });

  it("waits for an unused token, for each identity of a person, and for the order to finish", async () => {
    const natsKey = createNatsKey().publicKey;
    const laptop = { ...alice, ...accepted(await authority.addUser(alice, { publicKey, natsKey }, "root")) };
    accepted(await authority.createToken({ role: "agent", name: "vm-b" }, 86_400_000, "root"));
    await reachRenewing({ ...finish, finish: false });
    accepted(await authority.addUser({ role: "view", name: "bob" }, { publicKey, natsKey: undefined }, "root"));
    await follow(agent, alice);
    expect(await stateAfter(patienceMs)).toBe("renewing alice vm-b");
    await follow(laptop);
    accepted(await authority.revoke("vm-b", "node", "root"));
    expect(await stateAfter(patienceMs)).toBe("renewing");
    accepted(await authority.rotation.order(finish, "root"));
    expect(await stateAfter(0)).toBe("switching c1");
  });

  it("with force revokes those who have not followed, and never all coordinators", async () => {
    await reachRenewing({ ...finish, force: true });
    await follow(alice);
    expect(await stateAfter(patienceMs - 1)).toBe("renewing vm-a");
    expect(await stateAfter(1)).toBe("switching c1");
    expect(authority.users.map(({ name }) => name).toSorted()).toEqual(["alice", "c1"]);
    expect(await stateAfter(10 * patienceMs)).toBe("switching c1");
    await follow(c1);
    expect(await stateAfter(settleMs)).toBe("ended");
  });

  it("is followed by coordinators that have only the old key, or have joined with the new one", async () => {
    await reachRenewing();
    await follow(agent, alice);
    expect(await stateAfter(0)).toBe("switching c1");
    const token = accepted(await authority.createToken({ role: "coordinator", name: "c3" }, 60_000, "root")).token;
    const { id, secret } = parseToken(token) as Token;
    const request = { token: id, secret, publicKey, natsKey: createNatsKey().publicKey, nowMs: nowMs + passedMs };
    const joined = accepted(await authority.join(request));
    const newcomer = coordinator({ ...enrolment.keys, certificate: joined.authority, key: joined.authorityKey });
    expect(await newcomer.offeredAuthority("agent")).toEqual({ authority: "", rotating: false });
    for (const other of [newcomer, coordinator(enrolment.keys)]) {
      running.push(other.run(stop.signal));
      await expect
        .poll(() => other.offeredAuthority("agent"), { timeout: 20_000 })
        .toEqual(await authority.offeredAuthority("agent"));
      expect(generationOf(accepted(await other.renew(c1, publicKey)))).toBe(2);
    }
  });

  it("ignores a successor that the authority has not made, and says so", async () => {
    const { certificate } = enrolment.keys;
    const record = JSON.stringify({ certificate, previous: certificate, sealedKey: "AAAA", atMs: nowMs, by: "x" });
    authority = coordinator(enrolment.keys, { "successor.2": record });
    expect(await authority.offeredAuthority("agent")).toEqual({ authority: certificate, rotating: false });
    expect(await authority.rotation.order(finish, "root")).toMatchObject({ error: { code: "WRONG_PHASE" } });
  });

  it("does not spend a token of version 0.2.0 for a name that no node can have", async () => {
    const token = { role: "agent", name: "web1.example.com", secretHash: hashSecret("s"), expiresAtMs: nowMs + 60_000 };
    authority = coordinator(enrolment.keys, { "token.1": JSON.stringify(token) });
    const reply = await authority.join({ token: "1", secret: "s", publicKey, natsKey: "", nowMs });
    expect(reply).toMatchObject({ error: { message: expect.stringContaining("the name of a node has") } });
  });
});
