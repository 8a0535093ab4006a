import { describe, expect, it } from "vitest";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import { needsOfAgent, needsOfBus, needsOfStandby, servicesOf } from "../../../../src/core/reach/needs.ts";
import type { ReachMember } from "../../../../src/core/reach/table.ts";

function hosts(count: number): ReachMember[] {
  return Array.from({ length: count }, (_, index) => ({
    ...{ name: `vm${index}`, roles: ["agent", "tracker"], state: "alive" as const },
    ...{ services: { grpc: `vm${index}:7411` }, gossip: `vm${index}:7422` },
  }));
}

describe("the services that a member calls", () => {
  it("are the running trackers, first those with shards", () => {
    const members = hosts(3).map((one, index) => (index === 1 ? { ...one, state: "dead" as const } : one));
    const assignment = assignShards(1n, 4, [{ name: "vm2", endpoint: "vm2:7411" }]);
    expect(needsOfAgent(servicesOf(members, assignment), 3)).toEqual([
      { service: "tracker", endpoint: "vm2:7411", hosted: "assigned", rounds: 1 },
      { service: "tracker", endpoint: "vm0:7411", hosted: "idle", rounds: 1 },
    ]);
  });

  it.each([1, 5, 40, 1_000])("bound the calls of each agent and at each tracker, with %i hosts", (count) => {
    const needs = needsOfAgent(servicesOf(hosts(count), undefined), count);
    expect(needs.reduce((calls, { rounds }) => calls + 1 / rounds, 0)).toBeLessThan(4.01);
    for (const { rounds } of needs) expect(count / rounds).toBeLessThanOrEqual(16);
  });

  it("include a standby's trackers in every round, also in a large cluster", () => {
    const ofAgent = needsOfAgent(servicesOf(hosts(40), undefined), 40);
    const needs = needsOfStandby(ofAgent, new Set(["vm7:7411", "vm9:7411"]), 40);
    expect(needs.filter(({ rounds }) => rounds === 1).map(({ endpoint }) => endpoint)).toEqual([
      "vm7:7411",
      "vm9:7411",
    ]);
  });

  it("leave out the NATS server to which it is connected", () => {
    const servers = ["a:4222", "b:4222"];
    expect(needsOfBus(servers, "a:4222", [])).toEqual([{ service: "spare-nats", endpoint: "b:4222", rounds: 5 }]);
    expect(needsOfBus(servers, undefined, []).map(({ service }) => service)).toEqual(["nats", "nats"]);
  });
});
