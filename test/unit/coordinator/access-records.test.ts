/** What the coordinators conclude from their records about certificates and keys (SPEC A1, A4). */

import pino from "pino";
import { describe, expect, it } from "vitest";
import { AccessStore, expiryCheckMs } from "../../../src/coordinator/authority/access-store.ts";
import { AccessRecords, gossipSteps } from "../../../src/coordinator/authority/records.ts";
import { MemoryKv } from "../../support/memory-kv.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const nowMs = 1_800_000_000_000;
const dayMs = 86_400_000;
const natsKey = `U${"A".repeat(55)}`;

function recordsOf(entries: Readonly<Record<string, object>>): AccessRecords {
  const records = new AccessRecords();
  for (const [key, record] of Object.entries(entries)) expect(records.add(key, JSON.stringify(record)), key).toBe(true);
  return records;
}

const certificate = { role: "agent", name: "vm-a", atMs: nowMs, expiresAtMs: nowMs + dayMs, natsKey };

describe("the access records", () => {
  it("admit a certificate to NATS until it expires or is revoked", () => {
    const records = recordsOf({ "certificate.AA": certificate });
    expect(records.natsUsers(nowMs)).toEqual([{ role: "agent", name: "vm-a", natsKey }]);
    expect(records.natsUsers(nowMs + dayMs)).toEqual([]);
    records.add("revoked.AA", JSON.stringify({ atMs: nowMs, by: "alice" }));
    expect(records.natsUsers(nowMs)).toEqual([]);
    expect(records.trust("tracker", false, nowMs).revoked).toEqual(["AA"]);
    expect(records.trust("tracker", false, nowMs + dayMs).revoked).toEqual(["AA"]);
  });

  it("name a revoked node until it joins again", () => {
    const revocation = { atMs: nowMs, by: "alice" };
    const records = recordsOf({
      "certificate.AA": certificate,
      "certificate.BB": { ...certificate, name: "vm-b" },
      "certificate.CC": { ...certificate, role: "operate", name: "vm-c" },
      "revoked.AA": revocation,
      "revoked.CC": revocation,
    });
    expect([...records.revokedNodes(nowMs)]).toEqual(["vm-a"]);
    records.add("certificate.DD", JSON.stringify(certificate));
    expect([...records.revokedNodes(nowMs)]).toEqual([]);
  });

  it("let all members decrypt with a new gossip key before one encrypts with it, and then forget the old one", () => {
    const records = recordsOf({ "gossip.1": { key: "old", atMs: 0 }, "gossip.2": { key: "new", atMs: nowMs } });
    const keysAfter = (ms: number) => records.trust("tracker", false, nowMs + ms).gossip?.keys;
    expect(keysAfter(0)).toEqual(["old", "new"]);
    expect(keysAfter(gossipSteps.encryptMs)).toEqual(["new", "old"]);
    expect(keysAfter(gossipSteps.forgetMs)).toEqual(["new"]);
  });

  it("keep a new gossip key when the clock that dated it is set back (A12)", () => {
    const records = recordsOf({ "gossip.1": { key: "old", atMs: 0 }, "gossip.2": { key: "new", atMs: nowMs + dayMs } });
    expect(records.trust("tracker", false, nowMs).gossip?.keys).toEqual(["new"]);
  });

  it("refuse plain gossip only after all members of a former plain cluster encrypt", () => {
    const records = recordsOf({ "gossip.1": { key: "key", atMs: 0 } });
    const modeAfter = (ms: number) => records.trust("tracker", true, nowMs + ms).gossip?.mode;
    expect(modeAfter(0)).toBe("accept");
    expect(records.trust("tracker", true, nowMs).plainAccepted).toBe(true);
    records.add("closed.1", JSON.stringify({ atMs: nowMs, by: "alice" }));
    expect(records.trust("tracker", true, nowMs).plainAccepted).toBe(false);
    expect(modeAfter(0)).toBe("send");
    expect(modeAfter(gossipSteps.encryptMs)).toBe("require");
    expect(records.trust("tracker", false, nowMs).gossip?.mode).toBe("require");
  });

  it("skip what can't be read", () => {
    const records = new AccessRecords();
    expect(records.add("certificate.AA", "{")).toBe(false);
    expect(records.add("certificate.AA", '{"role":"king"}')).toBe(false);
    expect(records.add("constructor.1", "{}")).toBe(false);
    expect(records.entries()).toEqual({});
  });
});

describe("expired access records", () => {
  const aged = (atMs: number, days: number, more = {}) => ({
    ...certificate,
    ...{ atMs: atMs - days * dayMs, expiresAtMs: atMs - (days - 30) * dayMs },
    ...more,
  });
  const history = (atMs: number) => ({
    "token.t": { role: "agent", name: "vm-a", secretHash: "", expiresAtMs: atMs - 90 * dayMs },
    "used.t": { atMs: 0 },
    "certificate.OLD": aged(atMs, 90),
    "revoked.OLD": { atMs: 0, by: "alice" },
    "certificate.PERSON": aged(atMs, 55, { role: "view", expiresAtMs: atMs + 310 * dayMs }),
    "certificate.LATELY": aged(atMs, 40),
    "certificate.RENEWED1": aged(atMs, 28),
    "certificate.RENEWED2": aged(atMs, 14),
    "certificate.NEW": aged(atMs, 1),
    "certificate.C1": aged(atMs, 200, { role: "coordinator" }),
    "certificate.C2": aged(atMs, 100, { role: "coordinator" }),
    "gossip.1": { key: "key", atMs: 0 },
  });
  const obsolete = ["used.t", "token.t", "certificate.C1", "revoked.OLD", "certificate.OLD"];

  it("are obsolete after 30 days, except a coordinator's newest, also if the clock is years ahead", () => {
    for (const aheadMs of [0, 3_650 * dayMs])
      expect(recordsOf(history(nowMs)).obsolete(nowMs + aheadMs)).toEqual(obsolete);
  });

  it("don't include current ones after a clock that is years ahead has issued certificates (A12)", () => {
    const wrongMs = nowMs + 1_000 * dayMs;
    const records = recordsOf({ ...history(nowMs), "certificate.WRONG": aged(wrongMs, 0, { name: "c1" }) });
    expect(records.obsolete(wrongMs + dayMs)).toEqual(obsolete);
    expect(records.possiblyValid(wrongMs).map(([serial]) => serial)).toContain("NEW");
    expect([...records.revokedNodes(wrongMs)]).toEqual([]);
  });

  it("leave the store, and a coordinator that still has them does not store them again", async () => {
    using clock = new SimulatedClock();
    const server = new MemoryKv(clock);
    const entries = { ...history(clock.nowMs()), "seal.1": { key: "key", atMs: 0 } };
    for (const [key, record] of Object.entries(entries)) server.write(key, Buffer.from(JSON.stringify(record)));
    const stop = new AbortController();
    const start = () => {
      const records = recordsOf(entries);
      const parts = { records, openBucket: async () => server.connect(), apply: async () => {}, clock };
      void new AccessStore({ ...parts, log: pino({ level: "silent" }) }).run(stop.signal);
      return records;
    };
    const kept = Object.keys(entries)
      .filter((key) => !obsolete.includes(key))
      .sort();
    const stored = async () => {
      const read = (key: string) => clock.finish("a read", server.connect().read(key));
      const found: string[] = [];
      for (const key of Object.keys(entries)) if ((await read(key))?.value.length) found.push(key);
      return found.sort();
    };
    const first = start();
    await clock.advance(expiryCheckMs + 1_000);
    const second = start();
    await clock.advance(1_000);
    expect([await stored(), ...[first, second].map((each) => Object.keys(each.entries()).sort())]).toEqual([
      kept,
      kept,
      kept,
    ]);
    stop.abort();
  });
});

it("a coordinator takes the records of its first reading together (A10)", async () => {
  const [records, stop] = [new AccessRecords(), new AbortController()];
  const known: boolean[] = [];
  using clock = new SimulatedClock();
  const bucket = new MemoryKv(clock).connect();
  bucket.watch = async (onChange, onComplete) => {
    onChange({ key: "certificate.aa", value: Buffer.from(JSON.stringify(certificate)), revision: 1 });
    known.push(records.has("certificate.aa"));
    onComplete();
    known.push(records.has("certificate.aa"));
    stop.abort();
  };
  const parts = { records, openBucket: async () => bucket, apply: async () => {}, log: pino({ level: "silent" }) };
  await new AccessStore({ ...parts, clock }).run(stop.signal);
  expect(known).toEqual([false, true]);
});
