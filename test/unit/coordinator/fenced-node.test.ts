import { beforeEach, describe, expect, it } from "vitest";
import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import { nextTerm, TermHistory, termsAheadMax } from "../../../src/coordinator/election/term-history.ts";
import { type Content, FencedNode } from "../../../src/coordinator/nodes/fenced-node.ts";
import { type Fence, judgeFence } from "../../../src/core/node/fence.ts";
import { emptyStatus } from "../../../src/core/node/status.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ip } from "../../support/fake-cluster.ts";
import { FakeNode } from "../../support/fake-node.ts";

const content = (link: number): Content => ({
  kind: "gateway",
  state: {
    fabric: [],
    publicPrefixes: [],
    probeSource: ip("192.0.2.1"),
    mappings: [],
    accepts: [],
    proofs: [{ id: "p", link, targetPrivate: ip("10.0.0.1"), mtu: 1500 }],
  },
});

describe("a node under one leader", () => {
  const fake = new FakeNode("gw1", "gateway", 1);
  let sent: DesiredState[];
  let ended: string[];
  const session = { send: (desired: DesiredState) => void sent.push(desired), end: () => void ended.push("ended") };
  const leaseOf = (term: bigint) => term.toString(16).padStart(24, "0");
  let history: TermHistory;
  const fenced = (term: bigint, name = "c1") =>
    new FencedNode("gw1", "gateway", { term, name, lease: leaseOf(term), history });
  const hello = (held?: Fence) => ({ ...fake.hello(), ...(held && { held }) });
  const lastFence = () => (sent.at(-1) as DesiredState).fence;

  beforeEach(() => {
    sent = [];
    ended = [];
    const known = (term: bigint, leader: string) => [term, { leader, lease: leaseOf(term) }] as const;
    history = new TermHistory(new Map([known(1n, "c1"), known(2n, "c9")]), 0n);
  });

  it("is sent each new content once, with an increasing generation", () => {
    const node = fenced(1n);
    node.connect(hello(), session, systemClock);
    for (const link of [1, 1, 2, 2, 1]) node.want(content(link));
    expect(sent.map(({ fence }) => fence.generation)).toEqual([1n, 2n, 3n]);
    expect(sent[0]?.fence.digest).toBe(sent[2]?.fence.digest);
  });

  it("may acknowledge a state after a newer one was sent, and earlier ones are forgotten then", () => {
    const node = fenced(1n);
    node.connect(hello(), session, systemClock);
    for (const link of [1, 2, 3]) node.want(content(link));
    const acknowledge = (index: number) => {
      node.report(session, { ...emptyStatus, applied: (sent[index] as DesiredState).fence }, systemClock);
      return node.facts().applied;
    };
    expect([1, 0, 2].map(acknowledge)).toEqual([content(2).state, undefined, content(3).state]);
  });

  it("is sent nothing if it already holds this state from the same leader", () => {
    const before = fenced(1n);
    before.connect(hello(), session, systemClock);
    before.want(content(1));
    const held = lastFence();
    before.connect(hello(held), session, systemClock);
    expect(sent.length).toBe(1);
    expect(before.facts().applied).toBeDefined();
    expect(before.current).toBe(true);
  });

  it("is sent the new term by a new leader, and counts as current only after acknowledging it", () => {
    const before = fenced(1n);
    before.connect(hello(), session, systemClock);
    before.want(content(1));
    const held = lastFence();
    const after = fenced(2n, "c2");
    after.connect(hello(held), session, systemClock);
    after.want(content(1));
    expect(lastFence()).toEqual({ ...held, term: 2n, leader: "c2", lease: leaseOf(2n) });
    expect(judgeFence(held, lastFence())).toEqual({ kind: "repeat" });
    expect(after.facts().applied).toBeUndefined();
    after.report(session, { ...emptyStatus, applied: held }, systemClock);
    expect(after.facts().applied).toBeUndefined();
    after.report(session, { ...emptyStatus, applied: lastFence() }, systemClock);
    expect(after.facts().applied).toEqual(content(1).state);
  });

  it("is sent a generation above the one that it holds, even if the store has lost that one", () => {
    const node = fenced(3n);
    const held = { term: 2n, leader: "c9", generation: 41n, digest: "ab".repeat(32) };
    node.want(content(1));
    node.connect(hello(held), session, systemClock);
    expect(lastFence().generation).toBe(42n);
    expect(judgeFence(held, lastFence())).toEqual({ kind: "apply" });
    node.report(session, { ...emptyStatus, applied: { ...held, generation: 50n } }, systemClock);
    expect(lastFence().generation).toBe(51n);
  });

  it("shows an outdated leader that a newer one exists", () => {
    const newer = { term: 5n, leader: "c2", generation: 1n, digest: "ab".repeat(32) };
    const node = fenced(4n);
    node.want(content(1));
    expect(node.connect(hello(newer), session, systemClock)).toEqual(newer);
    expect(sent).toEqual([]);
    const same = { ...newer, term: 4n };
    expect(node.connect(hello(same), session, systemClock)).toEqual(same);
    expect(judgeFence(newer, { ...newer, term: 4n, leader: "c1", generation: 9n }).kind).toBe("refuse");
  });

  describe("whose state the store can't explain (F7)", () => {
    const older = { term: 2n, leader: "c9", generation: 41n, digest: "ab".repeat(32) };

    it.each([
      ["a term that the store does not have", { ...older, term: 3n }, "the store has no such term"],
      ["a term of another leader", { ...older, leader: "c8" }, "has another lease"],
      ["another lease with the same term and leader", { ...older, lease: "ff".repeat(12) }, "has another lease"],
    ])("is sent nothing while it holds %s, and its reports are ignored", (_, held, reason) => {
      const node = fenced(7n);
      node.want(content(1));
      expect(node.connect(hello(held), session, systemClock)).toBeUndefined();
      node.want(content(2));
      node.report(session, { ...emptyStatus, applied: held, retired: [ip("10.0.0.9")] }, systemClock);
      expect(sent).toEqual([]);
      expect(node.unexplained).toContain(reason);
      expect(node.unexplained).toContain("baton cluster begin-anew");
      expect([node.current, node.facts().applied, node.facts().status.retired]).toEqual([false, undefined, []]);
    });

    it("is sent the newest state, with a higher generation, once an operator has accepted its own", () => {
      const node = fenced(7n);
      node.want(content(1));
      node.connect(hello({ ...older, term: 3n }), session, systemClock);
      history.accept(7n);
      expect(node.reconsider()).toBe(true);
      expect(sent.map(({ fence }) => [fence.term, fence.generation])).toEqual([[7n, 42n]]);
      expect(node.unexplained).toBeUndefined();
      expect(node.reconsider()).toBe(false);
    });

    it("is sent states again after a leader of this store has replaced its state", () => {
      const node = fenced(7n);
      node.want(content(1));
      node.connect(hello({ ...older, term: 3n }), session, systemClock);
      node.report(session, { ...emptyStatus, applied: older }, systemClock);
      expect(node.unexplained).toBeUndefined();
      expect(sent).toHaveLength(1);
    });

    it("does not end the leadership, and can't be accepted, if its term is invalid (F8)", () => {
      const node = fenced(7n);
      node.want(content(1));
      const held = { ...older, term: 7n + termsAheadMax + 1n };
      expect(node.connect(hello(held), session, systemClock)).toBeUndefined();
      history.accept(7n);
      expect(node.reconsider()).toBe(false);
      expect([node.acceptable, sent.length]).toEqual([false, 0]);
      expect(node.unexplained).toContain("more than 1000000 above term 7");
      expect(node.connect(hello({ ...held, term: 7n + termsAheadMax }), session, systemClock)).toBeDefined();
    });

    it("is accepted without a lease id if term and leader match", () => {
      const node = fenced(7n);
      node.want(content(1));
      node.connect(hello(older), session, systemClock);
      expect(sent).toHaveLength(1);
    });
  });

  it("makes the leader claim a term above its own, unless its own is invalid (F8)", () => {
    expect(nextTerm(0n, 0n)).toBe(1n);
    expect(nextTerm(5n, 3n)).toBe(6n);
    expect(nextTerm(5n, 41n)).toBe(42n);
    expect(nextTerm(5n, 5n + termsAheadMax)).toBe(6n + termsAheadMax);
    expect(nextTerm(5n, 6n + termsAheadMax)).toBe(6n);
  });

  it("keeps only the newest stream and ignores reports from older ones", () => {
    const node = fenced(1n);
    const older = { send: () => undefined, end: () => void ended.push("older") };
    node.connect(hello(), older, systemClock);
    node.connect(hello(), session, systemClock);
    expect(ended).toEqual(["older"]);
    expect(node.disconnect(older, systemClock)).toBe(false);
    node.report(older, { ...emptyStatus, retired: [ip("10.0.0.9")] }, systemClock);
    expect(node.facts().status.retired).toEqual([]);
    expect(node.disconnect(session, { ...systemClock, nowMs: () => 9_000 })).toBe(true);
    expect(node.lastSeenMs).toBe(9_000);
  });

  it("reports faults of the last state that it was sent, not of older ones", () => {
    const node = fenced(1n);
    node.connect(hello(), session, systemClock);
    node.want(content(1));
    const old = lastFence();
    node.want(content(2));
    const fault = { code: "NODE_FAILED", message: "no" } as const;
    node.report(
      session,
      { ...emptyStatus, faults: [{ ...fault, fence: old }, { ...fault, fence: lastFence() }, fault] },
      systemClock,
    );
    expect(node.facts().faults.length).toBe(2);
  });
});
