/** Joins with a reusable token, at several coordinators with one store, in simulated time. */
import { describe, expect, it, onTestFinished } from "vitest";
import { digestOfReceipts } from "../../../src/cluster/authority/access-receipt.ts";
import { parseControlToken } from "../../../src/cluster/authority/control-token.ts";
import { defaultName, formatReusableToken, parseReusableToken } from "../../../src/cluster/authority/reusable-token.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import { parseToken } from "../../../src/cluster/authority/token.ts";
import { admissionsMax } from "../../../src/coordinator/authority/admissions.ts";
import { MemoryKv } from "../../support/memory-kv.ts";
import { SimulatedAuthority } from "../../support/simulated-authority.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const dayMs = 86_400_000;

async function setUp(limit = 2) {
  const resources = new DisposableStack();
  onTestFinished(() => resources.dispose());
  const clock = resources.use(new SimulatedClock());
  const server = new MemoryKv(clock);
  const start = async (): Promise<SimulatedAuthority> => {
    const started = resources.use(new SimulatedAuthority(server, clock));
    await clock.until("the records", () => started.store.isRead);
    return started;
  };
  const [c1, c2] = [await start(), await start()];
  const token = await c1.createToken({ limit });
  const done = async <T>(work: Promise<T>): Promise<T> => {
    const result = await clock.finish("an answer", work);
    await clock.advance(100);
    return result;
  };
  const join = (name: string, keys = name, at = c1): Promise<string> => done(at.join(token, name, keys));
  const forget = async (name: string): Promise<void> => {
    const host = c1.hosts.list()?.find((one) => one.name === name);
    if (host === undefined) throw new Error(`${name} has not joined`);
    await done(c1.hosts.revoke(host));
    await done(c1.hosts.end(host));
  };
  return { clock, server, start, c1, c2, token, done, join, forget };
}

describe("a reusable token", () => {
  it("admits hosts up to its limit, and another one when a host is removed (A14)", async () => {
    const { c1, c2, join, done, token } = await setUp();
    expect([await join("web-1"), await join("web-2", "web-2", c2)]).toEqual(["joined", "joined"]);
    expect(await join("web-3")).toContain("its limit of 2 hosts");
    await done(c1.revoke("web-1", "alice"));
    expect(await join("web-3")).toBe("joined");
    expect(await c2.tokens.list()).toMatchObject({
      value: [{ id: token.id, prefix: "web-", state: "valid", createdBy: "alice", hosts: ["web-2", "web-3"] }],
    });
  });

  it("counts a join once that is repeated with the same keys, also at another coordinator", async () => {
    const { c2, join } = await setUp(1);
    expect([await join("web-1"), await join("web-1", "web-1", c2)]).toEqual(["joined", "joined"]);
    expect(c2.records.all("admission")).toHaveLength(1);
    expect(await join("web-1", "other keys")).toContain("web-1 exists");
  });

  it.each([
    ["one name", ["web-1", "web-1", "web-1", "web-1"], 1],
    ["the last places", ["web-1", "web-2", "web-3", "web-4"], 2],
  ])("decides between hosts that ask two coordinators at once for %s", async (_, names, admitted) => {
    const { c1, c2, token, done } = await setUp();
    const joins = names.map((name, index) => (index % 2 === 0 ? c1 : c2).join(token, name, `keys${index}`));
    const answers = await done(Promise.all(joins));
    expect(answers.filter((answer) => answer === "joined")).toHaveLength(admitted);
    expect(answers.filter((answer) => /exists|its limit/.test(answer))).toHaveLength(names.length - admitted);
  });

  it("admits nobody at a coordinator that has missed a join, or does not know the inventory", async () => {
    const { c1, c2, join } = await setUp();
    c2.bucket.stallWatches();
    await join("web-1");
    expect(await join("web-1", "other keys", c2)).toContain("try again");
    c1.storedNodes = () => undefined;
    expect(await join("web-2")).toContain("does not know yet which hosts");
  });

  it.each([
    ["db-1", "names that begin with web-"],
    ["web-A", "a-z, 0-9 and -"],
    ["web-9-tracker", "a control host's service"],
    ["web-certified", "exists"],
    ["web-control", "exists"],
    ["web-registered", "exists"],
    ["web-revoked", "an administrator has revoked"],
    ["web-invited", "another token was created"],
  ])("does not give the name %s", async (name, reason) => {
    const { c1, join, done } = await setUp();
    c1.storedNodes = () => new Set(["web-registered"]);
    await done(c1.certify("web-certified", "a", "gateway"));
    await done(c1.certify("web-control-coordinator", "b", "coordinator"));
    await done(c1.certify("web-revoked", "c"));
    await done(c1.revoke("web-revoked", "alice"));
    await done(c1.oneTime.create({ role: "agent", name: "web-invited" }, dayMs, "alice"));
    expect(await join(name)).toContain(reason);
  });

  it("gives the name of a forgotten host again, but not to its revoked keys", async () => {
    const { join, forget } = await setUp(1);
    await join("web-1");
    await forget("web-1");
    expect(await join("web-1")).toContain("has used these keys");
    expect(await join("web-1", "new keys")).toBe("joined");
  });

  it("is refused with a wrong secret, after its expiry and after its revocation, and the audit has its id", async () => {
    const { clock, c1, c2, token, join, done } = await setUp();
    expect(await done(c1.join({ ...token, secret: "guess" }, "web-1"))).toContain("not known");
    clock.jump(dayMs);
    expect(await join("web-1")).toContain("has expired");
    clock.jump(-dayMs);
    await done(c2.tokens.revoke(token.id, "bob"));
    expect(await join("web-1")).toContain("is revoked");
    expect(c1.audits[0]).toMatchObject({ action: "reusable-token-created", token: token.id, by: "alice" });
    expect(c2.audits).toMatchObject([{ action: "reusable-token-revoked", token: token.id, by: "bob" }]);
  });

  it("is stored as a hash, and is no token in the forms and records that version 0.6.0 reads", async () => {
    const { c1, token, done, clock } = await setUp();
    const text = formatReusableToken(token);
    expect([parseToken(text), parseControlToken(text), parseReusableToken(` ${text}\n`)]).toEqual([
      undefined,
      undefined,
      token,
    ]);
    expect(JSON.stringify(c1.records.entries())).not.toContain(token.secret);
    const request = { token: token.id, secret: token.secret, publicKey: "", natsKey: "", nowMs: clock.nowMs() };
    expect(await done(c1.oneTime.redeem(request))).toMatchObject({ ok: false });
  });

  it("makes the replacement of the CA wait until it is revoked", async () => {
    const { c1, token, done, clock } = await setUp();
    expect(c1.records.openTokens(clock.nowMs())).toMatchObject([[token.id, { name: "web-*" }]]);
    await done(c1.tokens.revoke(token.id, "bob"));
    expect(c1.records.openTokens(clock.nowMs())).toEqual([]);
  });

  it("keeps its hosts, its limit and its revocation after a restore (F14)", async () => {
    const { server, start, c1, c2, token, join, done } = await setUp();
    const other = await c1.createToken({ prefix: "db-" });
    const backup = server.revision;
    await join("web-1");
    await done(c1.tokens.revoke(other.id, "bob"));
    const member: Subject = { role: "agent", name: "web-1" };
    const given = await done(c1.receipts.exchange(member, { digest: digestOfReceipts([]), receipts: [] }));
    const receipts = given.ok ? given.value.receipts : [];
    for (const lost of [c1, c2]) lost[Symbol.dispose]();
    server.returnTo(backup);
    const restored = await start();
    // This join gets the number that the lost one had.
    expect(await join("web-2", "web-2", restored)).toBe("joined");
    await done(restored.receipts.exchange(member, { digest: digestOfReceipts(receipts), receipts }));
    expect(restored.hosts.list()?.map(({ name }) => name)).toEqual(["web-2", "web-1"]);
    expect(await join("web-1", "other keys", restored)).toContain("exists");
    expect(await done(restored.join(token, "web-3"))).toContain("its limit");
    expect(await done(restored.join(other, "db-1"))).toContain("is revoked");
  });

  it("leaves no more records after 200 days of new hosts than after 100", async () => {
    const { clock, server, c1, done, forget } = await setUp();
    const token = await c1.createToken({ lifetimeMs: 365 * dayMs });
    const counts: number[] = [];
    for (let day = 5; day <= 200; day += 5) {
      expect(await done(c1.join(token, `web-${day}`))).toBe("joined");
      await forget(`web-${day}`);
      clock.jump(5 * dayMs);
      await clock.advance(61_000);
      if (day % 100 === 0) counts.push([...server.entries.values()].filter(({ value }) => value).length);
    }
    expect(counts[1]).toBeLessThanOrEqual(counts[0] ?? 0);
    expect(c1.records.all("revoked").length).toBeLessThan(15);
  });

  it("is refused while the cluster has too many records of joins", async () => {
    const { c1, join } = await setUp();
    for (let number = 1; number <= admissionsMax; number++) {
      const ended = { id: `${number}`, token: "t", name: "old", natsKey: "k", keyHash: "h", forgetAfterMs: 1, atMs: 1 };
      c1.records.add(`admission.${number}`, JSON.stringify(ended));
    }
    expect(await join("web-1")).toContain(`records of ${admissionsMax} joins`);
  });
});

it.each([
  ["web-", "ip-10-0-1-5.eu-west-1.compute.internal", "web-ip-10-0-1-5-5f0c6a"],
  ["web-", "WEB-7", "web-7-5f0c6a"],
  ["web", "my_host", "web-my-host-5f0c6a"],
  ["web-", "", "web-5f0c6a"],
  ["web-", "x".repeat(63), `web-${"x".repeat(52)}-5f0c6a`],
])("with the prefix %s, the host %s is called %s", (prefix, hostName, name) => {
  expect(defaultName(prefix, hostName, "5f0c6a")).toBe(name);
});
