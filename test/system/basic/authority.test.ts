/** The authority with a real store and a clock that the test sets: tokens, renewals, revocations and gossip keys. */

import { randomUUID } from "node:crypto";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { createKeyPair } from "../../../src/cluster/authority/key-pair.ts";
import { createNatsKey } from "../../../src/cluster/authority/nats-key.ts";
import { gossipRoles, nodeRoles, type Role, userRoles } from "../../../src/cluster/authority/role.ts";
import { parseToken, type Token } from "../../../src/cluster/authority/token.ts";
import { faultAt, validityOf } from "../../../src/cluster/authority/validity.ts";
import type { KvBucket } from "../../../src/cluster/bus/kv.ts";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { Envelope } from "../../../src/cluster/gossip/io/envelope.ts";
import { Keyring } from "../../../src/cluster/gossip/io/keyring.ts";
import { ClusterAuthority } from "../../../src/coordinator/authority/cluster-authority.ts";
import { Enrolment } from "../../../src/coordinator/authority/enrolment.ts";
import { gossipSteps } from "../../../src/coordinator/authority/records.ts";
import type { Result } from "../../../src/core/api/result.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { startNatsServer, type TestNatsServer } from "../../support/nats-server.ts";
import { quietLog } from "../../support/tracker.ts";

const dayMs = 86_400_000;
const vmA = { role: "agent", name: "vm-a" } as const;
const { publicKey } = createKeyPair();

function accepted<T>(reply: Result<T>): T {
  if (!reply.ok) throw new Error(reply.error.message);
  return reply.value;
}

const refusal = (reply: Result<unknown>): string => (reply.ok ? "accepted" : reply.error.message);

describe("the authority", () => {
  let server: TestNatsServer;
  let bus: NatsBus;
  let authority: ClusterAuthority;
  let own: Identity;
  let nowMs: number;
  let audit: string[];
  let bucket: KvBucket;
  let plainAtFirst: boolean | undefined;
  let stop: AbortController;
  let running: Promise<void>;

  beforeAll(async () => {
    server = await startNatsServer();
    bus = connectBus({ servers: server.servers, name: "authority" });
  });

  afterAll(async () => {
    await bus?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  beforeEach(async () => {
    [nowMs, audit, stop] = [Date.now(), [], new AbortController()];
    const coordinators = ["127.0.0.1:1"];
    const enrolment = await Enrolment.begin({ cluster: "test", plainAccepted: false, coordinators, nowMs });
    own = new Identity(await enrolment.enrol({ role: "coordinator", name: "c1" }));
    bucket = await NatsKvBucket.open(await bus.connection(stop.signal), 1, randomUUID());
    authority = new ClusterAuthority({
      keys: enrolment.keys,
      known: enrolment.records,
      onRecords: () => {},
      onNatsUsers: async (_users, _trust, plain) => {
        plainAtFirst = plain;
      },
      natsChecksKeys: async () => true,
      natsRefusing: async () => [],
      natsHasAccounts: async () => false,
      openBucket: async () => bucket,
      settings: () => ({ coordinators, trackers: [], nats: [], seeds: [], fabric: [], publicPrefixes: [], shards: 1 }),
      audit: (action) => void audit.push(action),
      clock: { ...systemClock, nowMs: () => nowMs },
      log: quietLog,
    });
    running = authority.run(stop.signal);
  });

  afterEach(async () => {
    stop.abort();
    await running;
  });

  const invite = async () => parseToken(accepted(await authority.createToken(vmA, dayMs, "root")).token) as Token;
  const join = ({ id, secret }: Token, offMs = 0) =>
    authority.join({ token: id, secret, publicKey, natsKey: createNatsKey().publicKey, nowMs: nowMs + offMs });
  const natsUsers = () => authority.users.map(({ name }) => name).toSorted();
  const gossipKeys = (role: Role = "tracker") => accepted(authority.trust(role)).gossip?.keys ?? [];

  it("admits one of two hosts that use a token at once, with the role and name of the token (A6)", async () => {
    const token = await invite();
    expect(token).toMatchObject(vmA);
    const replies = await Promise.all([join(token), join(token)]);
    expect(replies.filter(({ ok }) => ok)).toMatchObject([{ value: { ...vmA, authorityKey: "" } }]);
    expect(replies.map(refusal).join()).toContain("the token was used already");
    expect(natsUsers()).toEqual(["c1", "vm-a"]);
  });

  describe("a host whose answer was lost (A6)", () => {
    const requestOf = ({ id, secret }: Token) => {
      return { token: id, secret, publicKey, natsKey: createNatsKey().publicKey, retrySecret: randomUUID(), nowMs };
    };
    const used = "the token was used already";

    it("gets it again, but only with its secret and its keys, and not after its revocation", async () => {
      const request = requestOf(await invite());
      accepted(await authority.join(request));
      nowMs += 20_000;
      expect(await authority.join(request)).toMatchObject({ value: vmA });
      expect(natsUsers()).toEqual(["c1", "vm-a"]);
      for (const other of [
        { retrySecret: "" },
        { retrySecret: randomUUID() },
        { natsKey: createNatsKey().publicKey },
        { publicKey: createKeyPair().publicKey },
      ])
        expect(refusal(await authority.join({ ...request, ...other }))).toContain(used);
      accepted(await authority.revoke("vm-a", "node", "root"));
      expect(refusal(await authority.join(request))).toContain(used);
    });

    it("is refused if it has sent no secret, or if another host came first", async () => {
      const withoutSecret = { ...requestOf(await invite()), retrySecret: "" };
      accepted(await authority.join(withoutSecret));
      expect(refusal(await authority.join(withoutSecret))).toContain(used);
      const token = await invite();
      const both = [requestOf(token), requestOf(token)];
      const admitted = async () => (await Promise.all(both.map((one) => authority.join(one)))).map(({ ok }) => ok);
      const first = await admitted();
      expect(first.toSorted()).toEqual([false, true]);
      expect(await admitted()).toEqual(first);
    });

    it("joins if the store has written the use of the token, but has not confirmed it", async () => {
      const request = requestOf(await invite());
      const create = bucket.create.bind(bucket);
      vi.spyOn(bucket, "create").mockImplementationOnce(async (...args) => {
        await create(...args);
        throw new Error("timeout");
      });
      expect(refusal(await authority.join(request))).toContain("try again");
      nowMs += 20_000;
      await expect.poll(() => authority.join(request), { timeout: 30_000 }).toMatchObject({ value: vmA });
    });

    it("is refused if its token was withdrawn before the store took the use", async () => {
      const request = requestOf(await invite());
      vi.spyOn(bucket, "create").mockRejectedValueOnce(new Error("timeout"));
      expect(refusal(await authority.join(request))).toContain("try again");
      nowMs += 20_000;
      accepted(await authority.revoke("vm-a", "node", "root"));
      expect(refusal(await authority.join(request))).toContain(used);
    });
  });

  it("refuses a wrong secret and an expired token, and writes both to the audit (A6)", async () => {
    const token = await invite();
    expect(refusal(await join({ ...token, secret: "wrong" }))).toContain("the token is not known");
    nowMs += dayMs;
    expect(refusal(await join(token))).toContain("the token has expired: create another one");
    expect(natsUsers()).toEqual(["c1"]);
    expect(audit).toEqual(["token-created", "refused", "refused"]);
  });

  it("refuses a host whose clock is a day off, and keeps its token valid", async () => {
    const token = await invite();
    expect(refusal(await join(token, dayMs))).toContain("1440 minutes ahead");
    expect(refusal(await join(token, -dayMs))).toContain("1440 minutes behind");
    expect(await join(token)).toMatchObject({ ok: true });
  });

  it("keeps a node that renews, and takes one back with a new token after months", async () => {
    accepted(await join(await invite()));
    nowMs += 20 * dayMs;
    accepted(await authority.renew(vmA, publicKey));
    nowMs += 20 * dayMs;
    expect(natsUsers()).toContain("vm-a");
    nowMs += 90 * dayMs;
    expect(natsUsers()).not.toContain("vm-a");
    expect(refusal(await authority.renew(vmA, publicKey))).toContain("join again with a new token");
    accepted(await join(await invite()));
    expect(natsUsers()).toContain("vm-a");
  });

  it("replaces the certificate of its own coordinator only when it has expired", async () => {
    const [{ serial }, { users }] = [own, authority];
    await authority.host.renewInvalid(own);
    expect(own.serial).toBe(serial);
    nowMs += 90 * dayMs;
    await authority.host.renewInvalid(own);
    expect(own.expiresAtMs).toBeGreaterThan(nowMs);
    expect(authority.users).toEqual(users);
  });

  it.each([25, -25])("renews for the right time too, if its clock is wrong by %i days (A12)", async (days) => {
    const first = validityOf(accepted(await join(await invite())).certificate);
    nowMs += days * dayMs;
    const renewed = validityOf(accepted(await authority.renew(vmA, publicKey)));
    for (const atMs of [Date.now(), nowMs, first.expiresAtMs - 1]) expect(faultAt(renewed, atMs)).toBeUndefined();
  });

  it.each([1_000, -1_000])("renews a service of its host after %i days, unless it is revoked (A12)", async (days) => {
    const { id, secret } = await invite();
    const nats = createNatsKey();
    const { certificate } = accepted(
      await authority.join({ token: id, secret, publicKey, natsKey: nats.publicKey, nowMs }),
    );
    const content = { ...own.content, ...vmA, certificate, natsSeed: nats.seed };
    const agent = new Identity(content);
    nowMs += days * dayMs;
    await authority.host.renewInvalid(agent);
    for (const atMs of [Date.now(), nowMs]) expect(faultAt(agent.validity, atMs)).toBeUndefined();
    expect(accepted(await authority.revoke("vm-a", "node", "root"))).toBe(2);
    const revoked = new Identity(content);
    await authority.host.renewInvalid(revoked);
    expect(revoked.content).toEqual(content);
  });

  it("lists an expired node until it is revoked, which lasts when the clock is set back (A12)", async () => {
    accepted(await join(await invite()));
    const listed = async () =>
      accepted(await authority.credentials()).credentials.filter(({ name }) => name === "vm-a");
    nowMs += 90 * dayMs;
    expect(await listed()).toMatchObject([{ fault: "expired" }]);
    accepted(await authority.revoke("vm-a", "node", "root"));
    expect(await listed()).toEqual([]);
    const token = await invite();
    nowMs -= 90 * dayMs;
    expect(await listed()).toMatchObject([{ revoked: true }]);
    expect(refusal(await join(token))).toContain("a clock that was ahead");
  });

  it("gives a revoked node no new certificate, by renewal or by an older token (A4)", async () => {
    accepted(await join(await invite()));
    const spare = await invite();
    accepted(await authority.revoke("vm-a", "node", "root"));
    expect(refusal(await authority.renew(vmA, publicKey))).toContain("no valid certificate");
    expect(await join(spare)).toMatchObject({ ok: false });
    expect(natsUsers()).toEqual(["c1"]);
  });

  it("learns from the records that the cluster began without certificates before this coordinator joined", async () => {
    accepted(await authority.requireCertificates("root"));
    await invite();
    expect(plainAtFirst).toBe(false);
    expect(accepted(await authority.credentials()).natsAccountShared).toBe(false);
    await bucket.create("closed.1", Buffer.from(JSON.stringify({ atMs: nowMs, by: "root" })), stop.signal);
    await expect.poll(() => plainAtFirst).toBe(true);
    expect(accepted(await authority.credentials())).toMatchObject({ plainAccepted: false, natsAccountShared: true });
  });

  it("does not revoke the only coordinator", async () => {
    expect(refusal(await authority.revoke("c1", "node", "root"))).toContain("c1 is the only coordinator");
    expect(natsUsers()).toEqual(["c1"]);
  });

  it("replaces all gossip keys that a revoked node has, also during a rotation", async () => {
    accepted(await join(await invite()));
    accepted(await authority.rotateGossipKey("root"));
    const known = gossipKeys();
    accepted(await authority.revoke("vm-a", "node", "root"));
    expect(gossipKeys()).toEqual(known);
    nowMs += 2 * gossipSteps.forgetMs;
    expect(gossipKeys().map((key) => known.includes(key))).toEqual([false]);
  });

  function envelopeOf(role: Role): Envelope {
    const keyring = Keyring.parse(gossipKeys(role));
    if (!keyring.ok) return new Envelope({ label: "", mode: "off", keyring: undefined });
    return new Envelope({
      label: "",
      mode: accepted(authority.trust(role)).gossip?.mode ?? "off",
      keyring: keyring.value,
    });
  }

  it.each([...nodeRoles, ...userRoles])("lets the role %s gossip only if the table says so", (role) => {
    const packet = envelopeOf(role).wrap(Buffer.from("ping"), false);
    expect(envelopeOf("tracker").open(packet, 1_400).ok).toBe(gossipRoles.includes(role));
  });
});
