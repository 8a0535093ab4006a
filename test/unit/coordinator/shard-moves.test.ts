/** Operators' moves of shards, and the list of members. */

import { describe, expect, test } from "vitest";
import type { ClusterMember } from "../../../src/cluster/membership/membership.ts";
import type { Leader } from "../../../src/coordinator/leader.ts";
import { membersOf } from "../../../src/coordinator/requests/cluster-view.ts";
import { ShardMoves } from "../../../src/coordinator/shards/shard-moves.ts";
import type { PeerReport } from "../../../src/core/placement/peers.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { SharedEpochs } from "../../support/epochs.ts";
import { Believed, member } from "../../support/membership.ts";
import { MemoryBus } from "../../support/memory-bus.ts";

const signal = AbortSignal.timeout(10_000);
const whole = { phase: "serving", lag: 0, flows: 1, complete: true, applied: 1n } as const;
const t1: PeerReport = { name: "t1", endpoint: "t1:1", epoch: 1n, replicas: new Map([[0, whole]]) };

const host = (name: string, change: Partial<ClusterMember> = {}): ClusterMember => ({
  ...member(name),
  roles: ["tracker", "agent"],
  ...change,
});

async function move(to: string, ...members: readonly ClusterMember[]) {
  const shared = new SharedEpochs();
  shared.create({ epoch: 1n, holders: [{ primary: { name: "t1", endpoint: "t1:1" } }] });
  const moves = new ShardMoves({
    clock: systemClock,
    epochs: shared.view(),
    bus: new MemoryBus(),
    membership: new Believed("c1", members),
    reports: async () => [t1],
    audit: () => undefined,
  });
  const reply = await moves.order({ kind: "move", shard: 0, to }, "me", signal);
  return { reply, newest: shared.created.at(-1)?.holders[0]?.primary };
}

describe("a request to move a shard", () => {
  test("can name an agent that may host a tracker, even if the tracker does not run yet", async () => {
    const { reply, newest } = await move("vm-a", member("t1"), host("vm-a"));
    expect(reply).toEqual({ ok: true, value: 2n });
    expect(newest).toEqual({ name: "vm-a", endpoint: "vm-a:1" });
  });

  test.each([
    ["an agent that is draining", [host("vm-a", { hosting: "draining" })], /vm-a is draining/],
    ["an agent that is dead", [host("vm-a", { state: "dead" })], /no member vm-a; trackers that answer: t1/],
    ["a dedicated tracker that does not answer", [member("vm-a")], /no member vm-a/],
  ] as const)("can't name %s", async (_who, members, says) => {
    const { reply, newest } = await move("vm-a", ...members);
    expect(reply).toMatchObject({ ok: false, error: { code: "UNKNOWN_MEMBER", message: expect.stringMatching(says) } });
    expect(newest?.name).toBe("t1");
  });
});

describe("the list of members", () => {
  function leaderWith(nodes: ReadonlyMap<string, object>, drained = ""): Leader {
    const records = new Map([...nodes].map(([name, node]) => [name, { ...node, privateAddresses: [] }]));
    const inventory = { nodes: records, cordoned: new Set([drained]) };
    return { cluster: { nodes, inventory, drains: new Map([[drained, { isDrain: true }]]) } } as unknown as Leader;
  }

  test("shows that a load is unknown, and that a control host's tracker drains with its instance (P6, P17)", () => {
    const nodes = new Map(["vm-a", "vm-b"].map((name) => [name, { name, kind: "agent", connected: true }]));
    const gossiping = [{ ...member("vm-a-tracker"), load: undefined }, member("vm-b-tracker")];
    const views = membersOf(gossiping, leaderWith(nodes, "vm-a"), undefined);
    expect(
      views.map(({ name, load, loadUnknown, instance, hosting }) => [name, load, loadUnknown, instance, hosting]),
    ).toEqual([
      ["vm-a-tracker", 0, true, "vm-a", "draining"],
      ["vm-b-tracker", 0, undefined, "vm-b", "ready"],
      ["vm-a", 0, true, undefined, undefined],
      ["vm-b", 0, true, undefined, undefined],
    ]);
  });

  test("has one entry for each agent that gossips, with its hosting state, and lists other nodes by their streams", () => {
    const node = (name: string, kind: string) => [name, { name, kind, connected: true }] as const;
    const nodes = new Map([node("vm-a", "agent"), node("vm-b", "agent"), node("gw1", "gateway")]);
    const leader = leaderWith(nodes);
    const coordinator = { ...member("c1"), roles: ["coordinator"] as const };
    const views = membersOf([host("vm-a", { hosting: "closed" }), coordinator], leader, undefined);
    expect(views.map(({ name, roles, hosting }) => [name, roles.join(" "), hosting])).toEqual([
      ["c1", "coordinator", undefined],
      ["vm-a", "tracker agent", "closed"],
      ["vm-b", "agent", undefined],
      ["gw1", "gateway", undefined],
    ]);
  });
});
