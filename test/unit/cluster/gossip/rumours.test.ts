import { describe, expect, it } from "vitest";
import type { PacketMessage } from "../../../../src/cluster/gossip/message.ts";
import { profileOf, SmallCluster } from "./small-cluster.ts";

function hear(cluster: SmallCluster, index: number, ...messages: PacketMessage[]): void {
  cluster.do(index, (machine, nowMs) => machine.receive("10.0.9.9:1", messages, nowMs));
}

const alive = (index: number, incarnation: number): PacketMessage => ({
  kind: "alive",
  incarnation,
  profile: profileOf(index),
});
const suspect = (index: number, incarnation: number, from = "n2"): PacketMessage => ({
  kind: "suspect",
  incarnation,
  name: `n${index}`,
  from,
});
const dead = (index: number, incarnation: number, from = "n2"): PacketMessage => ({
  kind: "dead",
  incarnation,
  name: `n${index}`,
  from,
});

const onlyGossip = { probeIntervalMs: 3_600_000, reconnectIntervalMs: 3_600_000, pushPullIntervalMs: 3_600_000 };

describe("a suspected member", () => {
  it("refutes with a higher incarnation than the suspicion's, and stays alive for all members (M2, M4)", () => {
    const cluster = SmallCluster.settled(5);
    for (const observer of [1, 2, 3]) hear(cluster, observer, suspect(0, 1, "n4"));
    expect(cluster.state(1, 0)).toBe("suspect");
    cluster.run(3_000);
    expect(cluster.node(0).machine.self.incarnation).toBe(2);
    expect([1, 2, 3, 4].map((observer) => cluster.node(observer).machine.member("n0"))).toEqual(
      [1, 2, 3, 4].map(() => expect.objectContaining({ state: "alive", incarnation: 2 })),
    );
    expect(cluster.node(1).events.map(({ kind }) => kind)).toContain("refuted");
  });

  it("refutes with a higher incarnation even if it has forgotten its previous one in a restart", () => {
    const cluster = SmallCluster.settled(2);
    hear(cluster, 0, dead(0, 40));
    expect(cluster.node(0).machine.self).toMatchObject({ state: "alive", incarnation: 41 });
  });

  it("does not refute the same suspicion twice", () => {
    const cluster = SmallCluster.settled(2);
    hear(cluster, 0, suspect(0, 1));
    hear(cluster, 0, suspect(0, 1));
    expect(cluster.node(0).machine.counters.refutations).toBe(1);
  });

  it("sends its refutation directly to an accuser that has missed it, but not twice at once", () => {
    const cluster = SmallCluster.settled(3, onlyGossip);
    hear(cluster, 0, suspect(0, 1, "n1"));
    cluster.run(5_000);
    const before = cluster.node(0).sent.length;
    hear(cluster, 0, suspect(0, 1, "n1"), dead(0, 1, "n1"), suspect(0, 1, "nobody"));
    const refutation = expect.objectContaining({ kind: "alive", incarnation: 2 });
    expect(cluster.node(0).sent.slice(before)).toEqual([
      expect.objectContaining({ to: profileOf(1).address, messages: [refutation] }),
    ]);
  });

  it("receives the suspicion together with a ping (buddy rule)", () => {
    const cluster = SmallCluster.settled(2, { gossipNodes: 0 });
    hear(cluster, 0, suspect(1, 1));
    expect(cluster.runUntil(() => cluster.node(1).machine.counters.refutations === 1, 3_000)).toBeDefined();
    const sent = cluster.node(0).sent.find(({ messages }) => messages.some(({ kind }) => kind === "suspect"));
    expect(sent?.messages.slice(0, 2).map(({ kind }) => kind)).toEqual(["suspect", "ping"]);
  });

  it("refutes its death after it learns of it by gossip alone, without probes and push/pull", () => {
    const cluster = SmallCluster.settled(4, onlyGossip);
    cluster.run(1_000);
    for (const observer of [1, 2, 3]) hear(cluster, observer, dead(0, 1));
    expect([1, 2, 3].map((observer) => cluster.state(observer, 0))).toEqual(["dead", "dead", "dead"]);
    const backMs = cluster.runUntil(() => [1, 2, 3].every((observer) => cluster.state(observer, 0) === "alive"), 900);
    expect(backMs).toBeDefined();
  });
});

describe("the state of a member", () => {
  it("is not changed by rumours of an earlier incarnation (M1)", () => {
    const cluster = SmallCluster.settled(3);
    hear(cluster, 0, alive(1, 5));
    hear(cluster, 0, suspect(1, 4), dead(1, 4), alive(1, 4));
    expect(cluster.node(0).machine.member("n1")).toMatchObject({ state: "alive", incarnation: 5 });
  });

  it("is not changed by a replay of all earlier messages (M3)", () => {
    const cluster = SmallCluster.settled(4, { loadIntervalMs: 0 });
    hear(cluster, 1, suspect(0, 1, "n3"));
    cluster.kill(3);
    cluster.run(60_000);
    cluster.node(1).events.length = 0;
    const before = cluster.node(1).machine.members();
    const counters = { ...cluster.node(1).machine.counters };
    for (const { messages } of cluster.nodes.flatMap(({ sent }) => [...sent]))
      hear(cluster, 1, ...messages.filter(({ kind }) => kind !== "ping" && kind !== "indirect-ping"));
    expect(cluster.node(1).machine.members()).toEqual(before);
    expect(cluster.node(1).machine.counters).toEqual(counters);
    expect(cluster.node(1).events).toEqual([]);
  });

  it("stays suspect if the latest suspicion has a higher incarnation than the refutation", () => {
    const cluster = SmallCluster.settled(3, { probeIntervalMs: 1_000 });
    hear(cluster, 0, suspect(1, 1));
    hear(cluster, 0, suspect(1, 3));
    hear(cluster, 0, alive(1, 2));
    expect(cluster.node(0).machine.member("n1")).toMatchObject({ state: "suspect", incarnation: 3 });
  });

  it("is not recorded from suspicions and deaths of unknown members", () => {
    const cluster = SmallCluster.settled(2);
    hear(cluster, 0, suspect(77, 1), dead(77, 1));
    expect(cluster.node(0).machine.member("n77")).toBeUndefined();
  });

  it("is not recorded for a member without a common protocol version", () => {
    const cluster = SmallCluster.settled(2);
    const profile = { ...profileOf(9), versions: { min: 7, max: 9, current: 8 } };
    hear(cluster, 0, { kind: "alive", incarnation: 1, profile });
    expect(cluster.node(0).machine.member("n9")).toBeUndefined();
    expect(cluster.node(0).machine.counters.refusedMembers).toBe(1);
  });
});

describe("a member's name", () => {
  it("stays with its member if another process claims it, and both are notified", () => {
    const cluster = SmallCluster.settled(3);
    const claimant = cluster.add({ ...profileOf(50, "n1") }, [profileOf(0).address]);
    cluster.start(claimant);
    cluster.run(5_000);
    expect(cluster.node(0).machine.member("n1")?.profile.address).toBe(profileOf(1).address);
    const conflictOf = (events: typeof claimant.events): object | undefined =>
      events.find(({ kind }) => kind === "conflict");
    expect(conflictOf(cluster.node(0).events)).toMatchObject({ claimant: profileOf(50).address });
    expect(conflictOf(claimant.events)).toMatchObject({ claimant: profileOf(1).address });
  });

  it("can be used at a new address some time after the member's death (M1)", () => {
    const cluster = SmallCluster.settled(3, { reclaimMs: 20_000 });
    cluster.kill(1);
    cluster.run(40_000);
    expect(cluster.state(0, 1)).toBe("dead");
    const successor = cluster.add({ ...profileOf(50, "n1") }, [profileOf(0).address]);
    cluster.start(successor);
    const taken = (): boolean =>
      [0, 2].every((index) => cluster.node(index).machine.member("n1")?.profile.address === profileOf(50).address);
    expect(cluster.runUntil(taken, 90_000)).toBeDefined();
    expect(cluster.node(0).machine.member("n1")?.state).toBe("alive");
  });

  it("can be used at a new address at once after the member has left", () => {
    const cluster = SmallCluster.settled(2);
    hear(cluster, 0, dead(1, 1, "n1"));
    hear(cluster, 0, { kind: "alive", incarnation: 1, profile: profileOf(50, "n1") });
    expect(cluster.node(0).machine.member("n1")).toMatchObject({
      state: "alive",
      profile: { address: profileOf(50).address },
    });
  });
});

describe("leaving", () => {
  it("makes a member left and not dead for all others, without suspicions (M6)", () => {
    const cluster = SmallCluster.settled(5);
    cluster.run(1_000);
    cluster.do(2, (machine, nowMs) => machine.leave(nowMs));
    cluster.run(6_000);
    expect(cluster.node(2).departed).toBe(true);
    expect([0, 1, 3, 4].map((observer) => cluster.state(observer, 2))).toEqual(["left", "left", "left", "left"]);
    const kinds = cluster.nodes.flatMap(({ events }) => events.map(({ kind }) => kind));
    expect(kinds).not.toContain("dead");
    expect(kinds).not.toContain("suspect");
  });

  it("overrides an alive message of the same member that is still queued or in flight (M6)", () => {
    const cluster = SmallCluster.settled(5);
    hear(cluster, 0, alive(2, 3));
    cluster.do(2, (machine, nowMs) => machine.receive("10.0.0.0:7946", [suspect(2, 2)], nowMs));
    cluster.do(2, (machine, nowMs) => machine.leave(nowMs));
    cluster.run(6_000);
    for (const observer of [0, 1, 3, 4]) hear(cluster, observer, alive(2, 3), suspect(2, 3));
    expect([0, 1, 3, 4].map((observer) => cluster.state(observer, 2))).toEqual(["left", "left", "left", "left"]);
    expect(cluster.node(2).machine.counters.refutations).toBe(1);
  });

  it("ends at once for the last member", () => {
    const cluster = SmallCluster.settled(1);
    cluster.do(0, (machine, nowMs) => machine.leave(nowMs));
    expect(cluster.node(0).departed).toBe(true);
  });
});
