/** Real coordinators in simulated time, whose store loses its last writes or is replaced by an old backup. */
import { describe, expect, it, onTestFinished } from "vitest";
import { defaultPolicy, type RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { AddressUpdate } from "../../../../src/core/api/requests.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { ReceiptBook } from "../../../../src/core/node/receipts.ts";
import { hasSwitched } from "../../../../src/core/node/state.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import type { FakeNode } from "../../../support/fake-node.ts";
import { brokenInvariants } from "../../../support/packet-invariants.ts";
import { SimulatedCluster, type SimulatedClusterOptions } from "../../../support/simulated-cluster.ts";

const [publicB, publicC] = [ip("203.0.113.11"), ip("203.0.113.12")];
const lingerMs = 100;
/** Longer than a leader waits for nodes, and than the time limits of a remap. */
const longMs = 30_000;

class Site extends SimulatedCluster {
  /** Orders that took a node back, or would have broken a connection. */
  readonly harm: string[] = [];
  #requests = 0;

  /** vm-a has the address and five connections. `earlier`: nodes of version 0.2.0. */
  static async open(options: SimulatedClusterOptions = {}, earlier: readonly string[] = []): Promise<Site> {
    const site = new Site({ coordinators: 1, gateways: 2, instances: 3, ...options });
    onTestFinished(() => site[Symbol.dispose]());
    for (const name of earlier) site.node(name).receipts = undefined;
    await site.leader();
    await site.clock.advance(50);
    await site.add(publicA, "vm-a");
    site.node("vm-a").open(publicA, 5);
    for (const node of site.nodes) site.#watch(node);
    return site;
  }

  get state() {
    return this.leaders[0]?.coordinator.leader?.cluster;
  }

  get heldBack(): readonly string[] {
    return (this.state?.unexplained() ?? []).map(({ name }) => name).sort();
  }

  async add(address: IpAddress, instance: string): Promise<void> {
    await this.ask((leader) => leader.addAddress({ address, instance }, "test"));
    await this.clock.advance(50);
  }

  async move(target: string, policy: Partial<RemapPolicy> = {}, address = publicA): Promise<string> {
    const request = { address, target, policy: { ...defaultPolicy, lingerMs, ...policy }, requestedBy: "test" };
    return (await this.ask((leader) => leader.createRemap({ ...request, idempotencyKey: `k${++this.#requests}` }))).id;
  }

  phaseOf(id: string): string | undefined {
    return this.state?.remaps.get(id)?.record.phase.kind;
  }

  async reach(id: string, phase: string): Promise<void> {
    await this.clock.until(`the phase ${phase}`, () => this.phaseOf(id) === phase);
    await this.clock.advance(50);
  }

  async complete(id: string, source: string, address = publicA): Promise<void> {
    await this.clock.until("the switch", () => /draining|finalizing|completed/.test(this.phaseOf(id) ?? ""));
    this.node(source).close(address);
    await this.reach(id, "completed");
  }

  /** Cuts the power, and waits until all nodes that can be reached have orders again. */
  async recover(revision: number): Promise<void> {
    const before = this.nodes.map(({ held }) => held?.lease);
    await this.cutPower(revision);
    await this.clock.until("orders for all nodes", () =>
      this.nodes.every(({ name, held }, at) => this.cutOff.has(name) || !before.includes(held?.lease ?? before[at])),
    );
    await this.leader();
    await this.clock.until("no node to be held back", () => this.state !== undefined && this.heldBack.length === 0);
  }

  async mappings(): Promise<Readonly<Record<string, string>>> {
    const { items } = await this.ask((leader) => leader.listAddresses({ instance: "", pageSize: 0, pageToken: "" }));
    return Object.fromEntries(items.map(({ address, instance }) => [address, instance]));
  }

  expectNoHarm(when = ""): void {
    expect([...new Set(this.harm), ...this.nodes.flatMap(({ refused }) => refused)], when).toEqual([]);
  }

  #watch(node: FakeNode): void {
    const mapped = new Map<IpAddress, bigint>();
    const served = new Map<IpAddress, bigint>();
    const left = new Map<IpAddress, bigint>();
    node.onApply = () => {
      this.harm.push(...brokenInvariants(this.agents, this.gateways));
      for (const { address, generation } of node.gatewayState?.mappings ?? []) {
        if (generation < (mapped.get(address) ?? 0n)) this.harm.push(`${node.name} maps ${address} back`);
        mapped.set(address, generation);
      }
      const serves = (node.agentState?.addresses ?? []).filter(
        ({ egress, holdOpens }) => !hasSwitched(egress) && !holdOpens,
      );
      for (const [address, generation] of served)
        if (!serves.some((entry) => entry.address === address)) left.set(address, generation);
      served.clear();
      for (const { address, generation } of serves) {
        if (generation <= (left.get(address) ?? 0n)) this.harm.push(`${node.name} holds ${address} again`);
        served.set(address, generation);
      }
    };
    node.onApply();
  }
}

/** The revisions before each write about a remap or an address, from `first` on. */
function revisionsSince({ store }: Site, first: number): readonly number[] {
  const writes = store.journal.slice(first).filter(({ key, value }) => value && /^(remap|inventory)\./.test(key));
  return writes.map(({ revision }) => revision - 1);
}

describe("a power cut", () => {
  const policies: readonly (readonly [string, Partial<RemapPolicy>])[] = [
    ["through a channel", {}],
    ["with direct return", { returnPath: "direct" }],
    ["steered from the source", { steer: "source" }],
    ["of a port", { ports: ["tcp/443"] }],
  ];

  /** Runs a remap until the nodes have applied this many states. Returns undefined if it takes fewer. */
  async function after(states: number, policy: Partial<RemapPolicy>) {
    const site = await Site.open({ instances: 2 });
    const [first, ordersBefore] = [site.store.revision, site.orders.length];
    const id = await site.move("vm-b", policy);
    let drainedMs = 0;
    for (; site.orders.length - ordersBefore < states && drainedMs < 2_000; await site.clock.advance(10)) {
      if (/draining|finalizing|completed/.test(site.phaseOf(id) ?? "")) drainedMs += 10;
      if (drainedMs === 100) site.node("vm-a").close(publicA);
    }
    return { site, id, revisions: revisionsSince(site, first), applied: site.orders.length - ordersBefore };
  }

  it.each(policies)(
    "at any moment of a remap %s, with any number of lost writes, moves nothing back (F12)",
    async (_name, policy) => {
      const phases = new Set<string | undefined>();
      for (let states = 1, isLast = false; !isLast;) {
        for (let lost = 1, most = 1; lost <= most; lost++) {
          const { site, id, revisions, applied } = await after(states, policy);
          const when = `${lost} writes lost after ${applied} states, in the phase ${site.phaseOf(id)}`;
          phases.add(site.phaseOf(id));
          most = revisions.length;
          await site.recover(revisions.at(-lost) ?? 0);
          await site.complete(id, "vm-a");
          site.expectNoHarm(when);
          expect(
            site.gateways[0]?.gatewayState?.proofs.filter(({ repeat }) => !repeat),
            when,
          ).toEqual([]);
          expect(site.state?.inventory.addresses.get(publicA)?.generation, when).toBe(2n);
          site[Symbol.dispose]();
          if (lost === most) [isLast, states] = [applied < states, applied + 1];
        }
      }
      expect([...phases]).toEqual(
        expect.arrayContaining(["preparing", "arming", "switching", "draining", "completed"]),
      );
    },
    180_000,
  );

  it("is told in the audit, at the remap and by the leader, also by later ones", async () => {
    const site = await Site.open();
    const backup = site.store.revision;
    const id = await site.move("vm-b");
    await site.complete(id, "vm-a");
    await site.recover(backup);
    const entry = { by: "leader", addresses: 1, nodes: expect.any(Number), changes: `${publicA} is at vm-b` };
    expect(site.coordinators.at(-1)?.audits).toMatchObject([{ action: "adopted", entry }]);
    expect((await site.ask((leader) => leader.getRemap(id))).remarks?.join()).toContain("the nodes handed them back");
    await site.recover(site.store.revision);
    expect(site.leaders[0]?.coordinator.lastAdoption).toMatchObject({ addresses: 1 });
    expect(site.coordinators.flatMap(({ errors }) => errors)).toEqual([]);
  });

  it("that loses nothing causes no adoption and no further term", async () => {
    const site = await Site.open();
    await site.reach(await site.move("vm-b"), "draining");
    await site.recover(site.store.revision);
    expect([site.state?.term, site.coordinators.at(-1)?.audits]).toEqual([2n, []]);
  });

  it("does not revive a remap that was aborted", async () => {
    const site = await Site.open();
    const backup = site.store.revision;
    const id = await site.move("vm-b");
    await site.clock.until("arming", () => site.node("vm-b").agentState?.addresses[0]?.follows.length);
    site.cutOff.add("vm-b");
    await site.ask((leader) => leader.orderRemap(id, { kind: "abort" }, "test"));
    await site.reach(id, "aborted");
    await site.recover(backup);
    site.cutOff.clear();
    await site.clock.advance(longMs);
    expect([site.phaseOf(id), site.heldBack, await site.mappings()]).toEqual(["aborted", [], { [publicA]: "vm-a" }]);
  });

  it("while the leader adopts, after any of its writes, loses nothing", async () => {
    for (let kept = 0, written = 1; kept < written; kept++) {
      const site = await Site.open();
      const backup = site.store.revision;
      const first = await site.move("vm-b");
      await site.reach(first, "draining");
      site.node("vm-b").open(publicA, 3);
      const second = await site.move("vm-c");
      await site.reach(second, "draining");
      const { audits } = await site.cutPower(backup);
      await site.clock.until("the adoption", () => audits.length > 0);
      const revisions = revisionsSince(site, backup);
      written = revisions.length;
      await site.recover(revisions[kept] ?? 0);
      expect([written, site.phaseOf(first), site.phaseOf(second)]).toEqual([3, "draining", "draining"]);
      site.expectNoHarm();
    }
  });

  it.each([["gw1", "gw2"], ["vm-a"], ["vm-b"], ["vm-a", "vm-b"], ["gw1", "gw2", "vm-b"]])(
    "orders nobody back while %s and others can't be reached, nor when they return (F12)",
    async (...away) => {
      const site = await Site.open();
      const backup = site.store.revision;
      await site.complete(await site.move("vm-b"), "vm-a");
      site.node("vm-b").open(publicA, 3);
      for (const name of away) site.cutOff.add(name);
      await site.recover(backup);
      await site.clock.advance(longMs);
      expect(await site.mappings()).toEqual({ [publicA]: "vm-b" });
      site.cutOff.clear();
      await site.leader();
      site.expectNoHarm();
    },
  );

  /** Only gw1 has flipped. The store has lost the flip, and the new leader can't reach gw1. */
  async function withLostFlip() {
    const site = await Site.open();
    const id = await site.move("vm-b");
    await site.clock.until("the flip to be stored", () => site.phaseOf(id) === "switching");
    const beforeFlip = revisionsSince(site, 0).at(-1) ?? 0;
    for (const name of ["gw2", "vm-a", "vm-b"]) site.cutOff.add(name);
    await site.clock.until("the flip", () => site.node("gw1").gatewayState?.mappings[0]?.generation === 2n);
    site.cutOff.clear();
    site.cutOff.add("gw1");
    await site.recover(beforeFlip);
    return { site, id };
  }

  it("keeps an operator's abort waiting while a gateway that may have flipped has time to connect (F12)", async () => {
    const { site, id } = await withLostFlip();
    const answer = site.leaders[0]?.coordinator.orderRemap(id, { kind: "abort" }, "test");
    await site.clock.advance(4_000);
    expect(await answer).toMatchObject({ error: { code: "NOT_LEADER", message: expect.stringContaining("gw1") } });
    site.cutOff.clear();
    await site.complete(id, "vm-a");
    site.expectNoHarm();
  });

  it("lets a flip that only one gateway has seen outweigh the abort by a leader that did not hear it", async () => {
    const { site, id } = await withLostFlip();
    await site.reach(id, "aborted");
    site.cutOff.clear();
    await site.complete(id, "vm-a");
    expect(await site.mappings()).toEqual({ [publicA]: "vm-b" });
    expect(site.harm.filter((harm) => / back| again/.test(harm))).toEqual([]);
  });
});

describe("lost settings of an address (F12)", () => {
  const settings = { group: "web", standbys: ["vm-b"], checks: ["tcp:443"], onFailover: "cut" } as const;
  const settingsIn = ({ state }: Site) => state?.inventory.settings.get(publicA);

  /** Returns the revision of the store before the change. */
  async function set(site: Site, update: AddressUpdate): Promise<number> {
    const before = site.store.revision;
    await site.ask((leader) => leader.updateAddress(publicA, update, "test"));
    await site.clock.advance(50);
    return before;
  }

  it.each([
    ["its holder", ["gw1", "gw2", "vm-b"]],
    ["a standby", ["gw1", "gw2", "vm-a"]],
    ["a gateway", ["vm-a", "vm-b"]],
  ])("come back from %s", async (_, without) => {
    const site = await Site.open({}, without);
    await site.recover(await set(site, settings));
    expect(settingsIn(site)).toEqual(settings);
    const entry = { changes: `${publicA} has newer settings` };
    expect(site.coordinators.at(-1)?.audits).toMatchObject([{ action: "adopted", entry }]);
    site.expectNoHarm();
  });

  it("include a standby prefix", async () => {
    const site = await Site.open();
    await site.recover(await set(site, { standbyPrefix: "vm-" }));
    expect(settingsIn(site)).toEqual({ standbyPrefix: "vm-", standbys: expect.arrayContaining(["vm-b", "vm-c"]) });
  });

  it("include a last standby that was removed, so the address still wants a failover", async () => {
    const site = await Site.open();
    const backup = await set(site, { standbys: ["vm-c"] });
    site.cutOff.add("vm-c");
    await site.clock.until("vm-c to be missed", () => site.state?.nodes.get("vm-c")?.connected === false);
    await site.ask((leader) => leader.removeInstance("vm-c", "test"));
    await site.recover(backup);
    expect(settingsIn(site)).toEqual({ standbys: ["vm-c"] });
  });

  it("include their removal", async () => {
    const site = await Site.open();
    await set(site, { standbys: ["vm-b"] });
    await site.recover(await set(site, { standbys: [] }));
    expect(settingsIn(site)).toBeUndefined();
  });

  it("do not return to an address that was removed and added again", async () => {
    const site = await Site.open();
    await set(site, settings);
    const backup = site.store.revision;
    await site.ask((leader) => leader.removeAddress(publicA, "test"));
    await site.add(publicA, "vm-c");
    await site.recover(backup);
    expect([await site.mappings(), settingsIn(site)]).toEqual([{ [publicA]: "vm-c" }, undefined]);
  });

  it("do not replace what an operator has set since the loss", async () => {
    const site = await Site.open({}, ["gw1", "gw2", "vm-a"]);
    const backup = await set(site, { group: "first" });
    await set(site, settings);
    site.cutOff.add("vm-b");
    await site.recover(backup);
    await set(site, { standbys: ["vm-c"] });
    site.cutOff.clear();
    await site.clock.advance(longMs);
    expect([settingsIn(site), site.heldBack]).toEqual([{ standbys: ["vm-c"] }, []]);
  });

  it("cause no adoption if the store has them", async () => {
    const site = await Site.open();
    await set(site, settings);
    await site.recover(site.store.revision);
    expect([site.state?.term, site.coordinators.at(-1)?.audits, settingsIn(site)]).toEqual([2n, [], settings]);
  });
});

describe("a restored backup", () => {
  it("is brought up to date after remaps, added and removed addresses and many terms, with drains open (F12)", async () => {
    const site = await Site.open();
    await site.add(publicB, "vm-c");
    const old = await site.move("vm-b");
    await site.reach(old, "draining");
    const backup = site.store.revision;
    await site.complete(old, "vm-a");
    await site.ask((leader) => leader.removeAddress(publicB, "test"));
    for (const [source, target] of [
      ["vm-b", "vm-c"],
      ["vm-c", "vm-a"],
      ["vm-a", "vm-c"],
    ] as const) {
      await site.recover(site.store.revision);
      await site.complete(await site.move(target), source);
    }
    await site.add(publicC, "vm-a");
    site.node("vm-c").open(publicA, 4);
    const open = await site.move("vm-b");
    await site.reach(open, "draining");

    await site.recover(backup);
    expect(await site.mappings()).toEqual({ [publicA]: "vm-b", [publicC]: "vm-a" });
    expect([site.phaseOf(old), site.phaseOf(open)]).toEqual(["completed", "draining"]);
    await site.complete(open, "vm-c");
    await site.add(publicB, "vm-c");
    expect(site.state?.inventory.addresses.get(publicB)?.generation).toBe(2n);
    site.expectNoHarm();
    expect(site.coordinators.flatMap(({ errors }) => errors)).toEqual([]);
  });

  it("waits with a drain for a source that it has never seen", async () => {
    const site = new Site({ coordinators: 1, instances: 3 });
    onTestFinished(() => site[Symbol.dispose]());
    site.cutOff.add("vm-c");
    await site.leader();
    await site.clock.advance(50);
    const backup = site.store.revision;
    site.cutOff.clear();
    await site.clock.until("vm-c", () => site.state?.inventory.nodes.has("vm-c"));
    await site.add(publicA, "vm-c");
    site.node("vm-c").open(publicA, 2);
    const id = await site.move("vm-b");
    await site.reach(id, "draining");
    site.cutOff.add("vm-c");
    await site.recover(backup);
    await site.clock.advance(2_000);
    expect(site.phaseOf(id)).toBe("draining");
    site.cutOff.clear();
    await site.complete(id, "vm-c");
  });
});

describe("the roll call after a restore", () => {
  /** The address has moved to vm-b since the backup. vm-a and the gateway were on the lost host, and have no state. */
  async function restored(away: string, needsReconnect: boolean, lost = ["vm-a", "gw1"]) {
    const site = await Site.open({ gateways: 1 });
    const backup = site.store.revision;
    await site.complete(await site.move("vm-b"), "vm-a");
    for (const { name } of site.nodes) site.cutOff.add(name);
    await site.cutPower(backup, { id: "r1", needsReconnect, lost });
    for (const name of lost) Object.assign(site.node(name), { held: undefined, receipts: new ReceiptBook() });
    for (const { name } of site.nodes) if (name !== away) site.cutOff.delete(name);
    const before = site.orders.length;
    return { site, orders: () => site.orders.length - before };
  }

  it("refuses to evacuate a member that has no address in the backup (Y4)", async () => {
    const { site } = await restored("vm-b", true);
    await site.clock.advance(2 * longMs);
    const leader = site.leaders[0]?.coordinator.leader;
    const plan = leader?.evacuations.plan({ source: "vm-b", to: [], policy: defaultPolicy });
    expect(plan).toMatchObject({ error: { code: "NODE_HELD_BACK" } });
  });

  it("orders nothing until a member has reconnected, also under the next leader (Y4)", async () => {
    const { site, orders } = await restored("vm-b", true);
    await site.clock.advance(2 * longMs);
    await site.cutPower(site.store.revision);
    await site.clock.advance(2 * longMs);
    expect([orders(), site.heldBack]).toEqual([0, ["gw1", "vm-a", "vm-c"]]);
    expect(site.state?.nodes.get("vm-a")).toMatchObject({
      unexplained: expect.stringMatching(/^the store was restored.* waits to hear from vm-b/),
      heldBackCause: "roll-call",
    });
    site.cutOff.clear();
    await site.clock.advance(longMs);
    expect([site.heldBack, await site.mappings()]).toEqual([[], { [publicA]: "vm-b" }]);
    site.expectNoHarm();
    expect(site.coordinators.flatMap(({ errors }) => errors)).toEqual([]);
  });

  it.each([
    ["a member that knows the address", "vm-c", false],
    ["a node of the lost host", "vm-a", true],
  ])("waits 30 s for %s, and is not repeated", async (_what, away, needsReconnect) => {
    const { site, orders } = await restored(away, needsReconnect);
    await site.clock.advance(longMs);
    expect(orders()).toBe(0);
    await site.clock.advance(longMs);
    expect([site.heldBack, orders() > 0]).toEqual([[], true]);
    await site.cutPower(site.store.revision);
    await site.clock.until("a leader", () => site.state);
    expect(site.state?.rollCall).toBeUndefined();
    site.expectNoHarm();
  });

  it("lets the gateways answer for an absent member", async () => {
    const { site, orders } = await restored("vm-b", true, ["vm-a"]);
    await site.clock.advance(longMs);
    expect([site.heldBack, orders() > 0]).toEqual([[], true]);
    site.expectNoHarm();
  });

  it("ends at begin-anew, and a member that comes later is still believed", async () => {
    const { site } = await restored("vm-b", true);
    await site.clock.advance(longMs);
    const answer = site.leaders[0]?.coordinator.beginAnew("test") ?? expect.unreachable();
    expect([(await site.clock.finish("begin-anew", answer)).ok, site.heldBack]).toEqual([true, []]);
    site.cutOff.clear();
    await site.clock.advance(longMs);
    expect(await site.mappings()).toEqual({ [publicA]: "vm-b" });
  });
});

describe("nodes that keep no receipts", () => {
  const all = ["gw1", "gw2", "vm-a", "vm-b"];

  it.each(["with", "without"])(
    "are held back and not ordered back until begin-anew, %s a lease in their fences (F7)",
    async (leases) => {
      const site = await Site.open({ instances: 2 }, all);
      const backup = site.store.revision;
      await site.complete(await site.move("vm-b"), "vm-a");
      for (const node of leases === "without" ? site.nodes : []) {
        const { lease: _lease, ...held } = node.held ?? expect.unreachable();
        node.held = held;
      }
      const { coordinator } = await site.cutPower(backup);
      await site.clock.advance(longMs);
      expect(site.heldBack).toEqual(all);
      expect(site.state?.unexplained()[0]?.unexplained).toContain("the store has lost the last writes of that term");
      site.expectNoHarm();
      await site.clock.finish("begin-anew", coordinator.beginAnew("test"));
      await site.leader();
    },
  );

  it("keep a remap from timing out while one of them may have flipped", async () => {
    const site = await Site.open({ instances: 2 }, all);
    const id = await site.move("vm-b");
    await site.clock.until("the flip", () => site.node("gw1").gatewayState?.mappings[0]?.generation === 2n);
    await site.cutPower(revisionsSince(site, 0).at(-1) ?? 0);
    await site.clock.advance(longMs);
    expect([site.phaseOf(id), site.heldBack]).toEqual(["arming", ["gw1", "gw2"]]);
    site.expectNoHarm();
  });

  it("get orders again if one gateway keeps receipts", async () => {
    const site = await Site.open({ instances: 2 }, all.slice(1));
    const backup = site.store.revision;
    await site.recover(site.store.revision);
    const id = await site.move("vm-b");
    await site.reach(id, "draining");
    await site.recover(backup);
    await site.complete(id, "vm-a");
    site.expectNoHarm();
  });
});

describe("receipts", () => {
  it("of another cluster are not adopted, and their node is held back (F13)", async () => {
    const [site, other] = [await Site.open(), await Site.open({ seed: 2 })];
    await other.complete(await other.move("vm-b"), "vm-a");
    const { held, receipts } = other.node("gw1");
    Object.assign(site.node("gw1"), { held, receipts, session: undefined });
    await site.clock.advance(longMs);
    expect([site.heldBack, site.state?.inventory.addresses.get(publicA)?.instance]).toEqual([["gw1"], "vm-a"]);
  });

  it("that were changed are not adopted, and their node is held back (F13)", async () => {
    const site = await Site.open();
    const backup = site.store.revision;
    await site.complete(await site.move("vm-b"), "vm-a");
    const node = site.node("vm-b");
    const [part = expect.unreachable()] = node.receipts?.parts() ?? [];
    const changed = (data: Uint8Array) =>
      Buffer.from(data).toString("latin1").replaceAll('"generation":"2"', '"generation":"9"');
    node.receipts = new ReceiptBook();
    node.receipts.add({
      ...part,
      receipts: part.receipts.map(({ address, data }) => ({ address, data: Buffer.from(changed(data), "latin1") })),
    });
    for (const { name } of site.nodes) if (name !== "vm-b") site.cutOff.add(name);
    await site.cutPower(backup);
    await site.clock.advance(longMs);
    expect([site.heldBack, site.state?.inventory.addresses.get(publicA)?.generation]).toEqual([["vm-b"], 1n]);
  });

  it("fill an emptied store only in a cluster with an authority (F7, F12)", async () => {
    const [plain, secure] = [await Site.open(), await Site.open({ sealKey: "secret" })];
    for (const site of [plain, secure]) {
      await site.reach(await site.move("vm-b"), "draining");
      await site.cutPower(0);
      await site.clock.advance(longMs);
      site.expectNoHarm();
    }
    expect(plain.heldBack).toHaveLength(plain.nodes.length);
    expect([secure.heldBack, await secure.mappings()]).toEqual([[], { [publicA]: "vm-b" }]);
  });

  it("bring back a gateway that is away, even one that joined last, and none that was removed (F12)", async () => {
    const site = new Site({ coordinators: 1, gateways: 3, instances: 2, sealKey: "secret" });
    onTestFinished(() => site[Symbol.dispose]());
    site.cutOff.add("gw2");
    await site.leader();
    await site.clock.advance(50);
    await site.add(publicA, "vm-a");
    site.cutOff.clear();
    await site.clock.until("gw2", () => site.state?.inventory.nodes.has("gw2"));
    await site.clock.advance(50);
    site.cutOff.add("gw3");
    await site.clock.until("the loss of gw3", () => site.state?.nodes.get("gw3")?.connected === false);
    await site.ask((leader) => leader.removeGateway("gw3", "test"));
    await site.clock.advance(50);
    site.cutOff.add("gw2");
    await site.recover(0);
    expect([...(site.state?.world.gateways.keys() ?? [])].sort()).toEqual(["gw1", "gw2"]);
  });

  it("bring back a gateway whose registration was the only lost write, until it is removed (F12)", async () => {
    const site = new Site({ coordinators: 1, gateways: 2, instances: 2 });
    onTestFinished(() => site[Symbol.dispose]());
    site.cutOff.add("gw2");
    await site.leader();
    await site.clock.advance(50);
    await site.add(publicA, "vm-a");
    const backup = site.store.revision;
    site.cutOff.clear();
    await site.clock.until("gw2", () => site.state?.inventory.nodes.has("gw2"));
    await site.clock.advance(50);
    site.cutOff.add("gw2").add("vm-b");
    await site.recover(backup);
    await site.clock.advance(longMs);
    expect(site.state?.inventory.nodes.has("gw2")).toBe(true);
    await site.ask((leader) => leader.removeGateway("gw2", "test"));
    site.cutOff.delete("vm-b");
    await site.clock.advance(longMs);
    expect(site.state?.inventory.nodes.has("gw2")).toBe(false);
  });

  it("are sent to a gateway that connects only if they have changed since its watermark", async () => {
    const site = await Site.open();
    await site.add(publicB, "vm-b");
    await site.complete(await site.move("vm-c"), "vm-a");
    site.cutOff.add("gw1");
    await site.add(publicC, "vm-a");
    const sent: string[] = [];
    const book = site.node("gw1").receipts ?? expect.unreachable();
    book.add = ({ receipts }) => void sent.push(...receipts.map(({ address }) => address));
    site.cutOff.clear();
    await site.recover(site.store.revision);
    expect(sent).toContain(publicC);
    expect(sent).not.toContain(publicB);
  });
});
