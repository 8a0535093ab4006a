/** Remaps that overlap, at real coordinators in simulated time. The simulation of the control plane found these cases. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import { publicA } from "../../support/fake-cluster.ts";
import { entryOf, wayThroughChannel } from "../../support/packet-invariants.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";
import { quickPolicy, remapRequest } from "../../support/simulated-requests.ts";

class Site extends SimulatedCluster {
  #requests = 0;

  /** vm-a has the address and a connection. */
  static async open(edge?: string): Promise<Site> {
    const site = new Site({ coordinators: 1, instances: 3 });
    onTestFinished(() => site[Symbol.dispose]());
    await site.leader();
    await site.clock.advance(100);
    await site.ask((leader) =>
      leader.addAddress({ address: publicA, instance: "vm-a", ...(edge && { edge }) }, "test"),
    );
    site.node("vm-a").open(publicA, 1);
    return site;
  }

  /** Starts a remap, and waits for the phase. */
  async move(target: string, phase: string, policy: Partial<RemapPolicy> = {}): Promise<string> {
    const change = { policy: { ...quickPolicy, ...policy }, idempotencyKey: `key${++this.#requests}` };
    const { id } = await this.ask((leader) => leader.createRemap(remapRequest(publicA, target, change)));
    await this.clock.until(`the phase ${phase}`, () => this.phaseOf(id) === phase);
    return id;
  }

  phaseOf(id: string): string | undefined {
    return this.leaders[0]?.coordinator.leader?.cluster.remaps.get(id)?.record.phase.kind;
  }
}

describe("a switch that lasts", () => {
  it("ends without a drain if it follows nothing and a later remap overtakes it", async () => {
    const site = await Site.open();
    site.node("gw1").retires = false;
    const first = await site.move("vm-b", "switching", { follow: false });
    await site.clock.advance(500);
    await site.move("vm-c", "draining");
    await site.clock.advance(1_000);
    expect(site.phaseOf(first)).toBe("completed");
  });

  it.each([
    { agent: "connected", away: [] },
    { agent: "away", away: ["vm-c"] },
  ])(
    "keeps the channel of an older owner if the address returns from an agent that is $agent (D1)",
    async ({ away }) => {
      const site = await Site.open("routed");
      await site.move("vm-b", "draining");
      await site.move("vm-c", "switching");
      for (const name of away) site.cutOff.add(name);
      const [owner, broken] = [site.node("vm-a"), new Set<string>()];
      const check = (): void => {
        const egress = entryOf(owner, publicA)?.egress;
        const link = owner.agentState?.links.find(({ id }) => egress?.kind === "channel" && id === egress.link);
        for (const text of link ? wayThroughChannel(link, publicA, owner, site.agents) : ["no channel"])
          broken.add(text);
      };
      for (const node of site.nodes) node.onApply = check;
      await site.move("vm-b", "finalizing", { follow: false });
      expect([...broken]).toEqual([]);
    },
  );

  it.each([-86_400_000, 86_400_000])("waits three seconds for routers if the wall clock jumps by %d ms", async (ms) => {
    const site = await Site.open("routed");
    const id = await site.move("vm-b", "switching");
    await site.clock.advance(500);
    site.leaders[0]?.clock.jump(ms);
    await site.clock.advance(2_000);
    expect(site.phaseOf(id)).toBe("switching");
    await site.clock.advance(2_000);
    expect(site.phaseOf(id)).toBe("draining");
  });
});

describe("a drain", () => {
  it("does not end a cut by a report from before its order (R4)", async () => {
    const site = await Site.open();
    const id = await site.move("vm-b", "draining", { lingerMs: 500 });
    const source = site.node("vm-a");
    source.close(publicA);
    await site.clock.advance(100);
    const late = vi.spyOn(source, "apply").mockImplementation(() => undefined);
    await site.ask((leader) => leader.orderRemap(id, { kind: "cut" }, "test"));
    await site.clock.advance(2_000);
    expect(site.phaseOf(id)).toBe("draining");
    const orders = late.mock.calls.flat();
    late.mockRestore();
    for (const order of orders) source.apply(order);
    await site.clock.until("the end of the remap", () => site.phaseOf(id) === "completed");
  });

  it("keeps its channel while a remap back arms its source", async () => {
    const site = await Site.open();
    const first = await site.move("vm-b", "draining");
    const back = await site.move("vm-a", "arming");
    vi.spyOn(site.node("gw1"), "apply").mockImplementation(() => undefined);
    site.node("vm-a").close(publicA);
    await site.clock.advance(1_500);
    expect([site.phaseOf(first), site.phaseOf(back)]).toEqual(["draining", "arming"]);
  });
});

describe("a remap back to a source with direct return", () => {
  it("can be aborted while that source drains", async () => {
    const site = await Site.open();
    const first = await site.move("vm-b", "draining", { returnPath: "direct" });
    const back = await site.move("vm-a", "preparing");
    await site.ask((leader) => leader.orderRemap(back, { kind: "abort" }, "test"));
    await site.clock.advance(1_000);
    expect([site.phaseOf(first), site.phaseOf(back)]).toEqual(["draining", "aborted"]);
  });
});
