/** Members hand back the access records that a restored backup lacks. */
import pino from "pino";
import { describe, expect, it } from "vitest";
import { AccessReceiptFile } from "../../../src/cluster/authority/access-receipt.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import { Trust } from "../../../src/cluster/gen/baton/v1/authority.ts";
import { type GetTrust, TrustCall } from "../../../src/cluster/rpc/client/trust-call.ts";
import { AccessReceipts } from "../../../src/coordinator/authority/access-receipts.ts";
import { AccessRecords } from "../../../src/coordinator/authority/records.ts";
import { accept, refuse } from "../../../src/core/api/result.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const log = pino({ level: "silent" });
const nowMs = 1_800_000_000_000;
const dayMs = 86_400_000;

function certificate(role: Subject["role"], name: string, ageDays = 5): object {
  const atMs = nowMs - ageDays * dayMs;
  return { role, name, atMs, expiresAtMs: atMs + 30 * dayMs, natsKey: `key of ${name}` };
}

const backup = {
  "seal.1": { key: "secret", atMs: 0 },
  "gossip.1": { key: "first gossip key", atMs: 0 },
  "certificate.A1": certificate("agent", "vm-a"),
  "certificate.B1": certificate("agent", "vm-b"),
  "token.t": { role: "agent", name: "vm-c", secretHash: "hash", expiresAtMs: nowMs + dayMs },
};
const since = {
  "revoked.B1": { atMs: nowMs - dayMs, by: "alice" },
  "gossip.2": { key: "second gossip key", atMs: nowMs - dayMs },
  "certificate.A2": certificate("agent", "vm-a", 1),
  "certificate.C1": certificate("agent", "vm-c", 1),
  "certificate.P1": certificate("operate", "bob", 1),
  "used.t": { atMs: nowMs - dayMs },
};

class Coordinator {
  readonly records = new AccessRecords();
  readonly audits: unknown[] = [];
  isStoreUp = true;
  calls = 0;
  readonly #receipts = new AccessReceipts({
    ...{ records: this.records, log, clock: { ...systemClock, nowMs: () => nowMs } },
    store: {
      create: async (key, record) => {
        if (!this.isStoreUp) return refuse("STORE_UNAVAILABLE", "NATS is not reachable");
        this.records.add(key, JSON.stringify(record));
        return accept("created");
      },
    },
    audit: (action, entry) => this.audits.push({ action, ...entry }),
  });

  constructor(entries: Readonly<Record<string, object>>) {
    for (const [key, record] of Object.entries(entries)) this.records.add(key, JSON.stringify(record));
  }

  /** The keys that the backup has not. */
  get adopted(): readonly string[] {
    return Object.keys(this.records.entries())
      .filter((key) => !(key in backup))
      .sort();
  }

  /** Returns the revoked certificates that the member is told of. */
  async serve(member: Subject, file: AccessReceiptFile): Promise<readonly string[]> {
    const call: GetTrust = async ({ held }) => {
      this.calls++;
      const answer = await this.#receipts.exchange(member, held);
      if (!answer.ok) throw new Error(answer.error.message);
      const { revoked } = this.records.trust(member.role, false, nowMs);
      const receipts = { ...answer.value, receipts: [...answer.value.receipts] };
      return { ...Trust.decode(Buffer.alloc(0)), revoked, receipts };
    };
    return (await new TrustCall(file, log).ask(call)).revoked;
  }
}

const [agent, gateway] = [
  { role: "agent", name: "vm-a" },
  { role: "gateway", name: "gw1" },
] as const;

async function receiptsOf(member: Subject, entries: object = since): Promise<AccessReceiptFile> {
  const file = new AccessReceiptFile(undefined);
  await new Coordinator({ ...backup, ...entries }).serve(member, file);
  return file;
}

describe("a coordinator with a restored backup", () => {
  it("learns revocations, gossip keys, people and an agent's own certificates before it tells the agent anything (F14)", async () => {
    const restored = new Coordinator(backup);
    expect(await restored.serve(agent, await receiptsOf(agent))).toEqual(["B1"]);
    expect(restored.adopted).toEqual(["certificate.A2", "certificate.P1", "gossip.2", "revoked.B1"]);
    expect(restored.audits).toMatchObject([{ action: "access-adopted", from: "vm-a", records: "4", revocations: "1" }]);
  });

  it("learns all certificates and the used tokens from a gateway", async () => {
    const restored = new Coordinator(backup);
    await restored.serve(gateway, await receiptsOf(gateway));
    expect(restored.adopted).toEqual(Object.keys(since).sort());
  });

  it("also revokes what a revoked member has renewed meanwhile, but not a host that has joined under its name", async () => {
    const renewed = certificate("agent", "vm-b", 0);
    const restored = new Coordinator({
      ...backup,
      "certificate.B2": renewed,
      "certificate.B3": { ...renewed, natsKey: "other" },
    });
    expect(await restored.serve(agent, await receiptsOf(agent))).toEqual(["B1", "B2"]);
  });

  it("revokes what the lost host has renewed since, and never the certificate that the restore has made", async () => {
    const host = (ageDays: number) => certificate("coordinator", "c1", ageDays);
    const later = {
      "certificate.H2": host(3),
      "revoked.H2": { atMs: nowMs - 2 * dayMs, by: "restore" },
      "certificate.H3": host(2),
    };
    const made = { "certificate.H1": host(5), "revoked.H1": { atMs: nowMs, by: "restore" }, "certificate.H4": host(0) };
    const restored = new Coordinator({ ...backup, ...made });
    expect(await restored.serve(gateway, await receiptsOf(gateway, later))).toEqual(["H1", "H2", "H3"]);
  });

  it("leaves a member its receipts and its trust while the store is unreachable", async () => {
    const [restored, file] = [new Coordinator(backup), await receiptsOf(agent)];
    restored.isStoreUp = false;
    await expect(restored.serve(agent, file)).rejects.toThrow("NATS is not reachable");
    restored.isStoreUp = true;
    expect(await restored.serve(agent, file)).toEqual(["B1"]);
  });

  it("adopts nothing from receipts of another cluster, nor from changed ones (F13)", async () => {
    const [foreign, changed] = [
      await receiptsOf(agent, { ...since, "seal.1": { key: "other", atMs: 0 } }),
      await receiptsOf(agent),
    ];
    changed.replace(changed.receipts.map((receipt) => Buffer.concat([receipt, Buffer.from(" ")])));
    const restored = new Coordinator(backup);
    for (const file of [foreign, changed]) await restored.serve(agent, file);
    expect([restored.adopted, restored.audits]).toEqual([[], []]);
  });
});

describe("receipts of access records", () => {
  it("are the same at every coordinator, so a member that has them makes one call", async () => {
    const [other, file] = [new Coordinator({ ...since, ...backup }), await receiptsOf(agent)];
    const before = file.receipts;
    await other.serve(agent, file);
    expect([other.calls, file.receipts === before]).toEqual([1, true]);
  });

  it("can't be read by their member (M13)", async () => {
    const { receipts } = await receiptsOf(gateway);
    expect(receipts).toHaveLength(2);
    expect(Buffer.concat(receipts).toString("latin1")).not.toMatch(/gossip|vm-a/);
  });
});
