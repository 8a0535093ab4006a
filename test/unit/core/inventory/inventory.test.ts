import { describe, expect, it } from "vitest";
import {
  applyEntry,
  choosePrivate,
  emptyInventory,
  type InventoryEntry,
  type NodeRecord,
  planAddress,
  subjectOf,
} from "../../../../src/core/inventory/inventory.ts";
import { ip, prefix, publicA, publicB } from "../../../support/fake-cluster.ts";

const instance: NodeRecord = {
  name: "vm-a",
  kind: "agent",
  privateAddresses: [ip("fd77::11"), ip("10.77.0.11"), ip("10.77.0.111")],
  version: "0.1.0",
  firstSeenMs: 0,
};
const reservation = (address: typeof publicA, own: string) => ({ address, instance: "vm-a", private: ip(own) });

describe("the private address chosen for a public address", () => {
  it("is the first free address of the same family", () => {
    expect(choosePrivate(instance, publicA, [])).toEqual({ ok: true, value: "10.77.0.11" });
    expect(choosePrivate(instance, publicA, [reservation(publicB, "10.77.0.11")])).toEqual({
      ok: true,
      value: "10.77.0.111",
    });
    expect(choosePrivate(instance, ip("2001:db8::1"), [])).toEqual({ ok: true, value: "fd77::11" });
  });

  it("is the one that the public address already uses there, because old flows may still use it", () => {
    expect(choosePrivate(instance, publicA, [reservation(publicA, "10.77.0.111")])).toEqual({
      ok: true,
      value: "10.77.0.111",
    });
  });

  it("is never in use by another public address, even if it is requested", () => {
    const others = [reservation(publicB, "10.77.0.11"), reservation(ip("203.0.113.12"), "10.77.0.111")];
    expect(choosePrivate(instance, publicA, others)).toMatchObject({ error: { code: "NO_FREE_PRIVATE" } });
    expect(choosePrivate(instance, publicA, others, ip("10.77.0.11"))).toMatchObject({
      error: { code: "PRIVATE_IN_USE" },
    });
    expect(choosePrivate(instance, publicA, [], ip("10.9.9.9"))).toMatchObject({
      error: { code: "UNKNOWN_PRIVATE" },
    });
  });
});

describe("the inventory", () => {
  const entries: InventoryEntry[] = [
    { kind: "node-set", record: instance },
    { kind: "address-set", record: { address: publicA, instance: "vm-a", private: ip("10.77.0.11"), generation: 1n } },
    { kind: "address-removed", address: publicA, generation: 7n },
  ];

  it("is built from its entries, and remembers the generation of removed addresses", () => {
    const folded = emptyInventory();
    for (const entry of entries) applyEntry(folded, entry);
    expect(folded.addresses.size).toBe(0);
    const plan = planAddress(folded, { address: publicA, instance: "vm-a" }, [], [prefix("203.0.113.0/24")]);
    expect(plan).toMatchObject({ ok: true, value: { generation: 8n } });
    applyEntry(folded, { kind: "node-removed", name: "vm-a" });
    expect(folded.nodes.size).toBe(0);
  });

  it("identifies entries with the same subject", () => {
    expect(entries.map(subjectOf)).toEqual(["node vm-a", `address ${publicA}`, `address ${publicA}`]);
    expect(subjectOf({ kind: "node-removed", name: "vm-a" })).toBe("node vm-a");
  });
});
