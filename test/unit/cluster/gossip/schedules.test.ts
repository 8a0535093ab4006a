/** When one member probes, exchanges its view and leaves, and what it concludes from missing answers. */
import { describe, expect, it } from "vitest";
import { type GossipConfig, lanConfig } from "../../../../src/cluster/gossip/config.ts";
import { type GossipCounters, noCounts } from "../../../../src/cluster/gossip/counters.ts";
import { IndirectProbes } from "../../../../src/cluster/gossip/indirect-probes.ts";
import type { SyncEntry } from "../../../../src/cluster/gossip/message.ts";
import { Prober } from "../../../../src/cluster/gossip/prober.ts";
import { PushPull } from "../../../../src/cluster/gossip/push-pull.ts";
import { Swim } from "../../../../src/cluster/gossip/swim.ts";
import { dead, effectText, LoneMember, left, suspect } from "./lone-member.ts";
import { profileOf } from "./small-cluster.ts";

const at = (index: number): string => profileOf(index).address;

describe("a probe", () => {
  /** Its ping has the sequence 1, and its stream the id 2. */
  function begun(others: number, config: Partial<GossipConfig> = {}) {
    const member = new LoneMember(others, config);
    const prober = new Prober(member.roster, member.packets, member.sequence, true);
    prober.start(1_200);
    expect(prober.nextMs).toBe(2_000);
    prober.tick(2_000);
    return { member, prober, target: member.did()[0]?.slice(-2) };
  }

  it("asks only other members to help, and tries TCP for the rest of its time", () => {
    const { member, prober, target } = begun(2, { probeTimeoutMs: 300 });
    prober.tick(2_299);
    expect(member.did()).toEqual([]);
    prober.tick(2_300);
    expect(member.roster.effects.at(-1)).toMatchObject({ timeoutMs: 700 });
    expect(member.did()).toEqual([`indirect-ping to ${target === "n1" ? "n2" : "n1"}`, `stream-ping to ${target}`]);
  });

  it("asks no suspect to help, and leaves out TCP if it is told to", () => {
    const { member, prober } = begun(2, { streamFallback: false });
    member.hear(2_000, suspect(1), suspect(2)).did();
    prober.tick(2_500);
    expect(member.did()).toEqual([]);
  });

  const failed = { probesFailed: 1, suspicions: 1 };
  it.each<[string, number, (prober: Prober) => unknown, number, Partial<GossipCounters>]>([
    ["its ack", 9, (prober) => prober.acked(1), 1, {}],
    ["another probe's ack", 9, (prober) => prober.acked(9), 5, failed],
    ["one nack", 9, (prober) => prober.nacked(at(1), 1), 4, failed],
    ["another probe's nack", 9, (prober) => prober.nacked(at(1), 9), 5, failed],
    ["an answer by TCP", 9, (prober) => prober.dialEnded(2, true), 1, { streamRescues: 1 }],
    ["another stream's answer", 9, (prober) => prober.dialEnded(9, true), 5, failed],
    ["no helper and no stream", 1, (prober) => prober.dialEnded(2, false), 3, failed],
  ])("that gets %s changes the health score", (_what, others, answer, score, counts) => {
    const { member, prober } = begun(others);
    member.roster.awareness.apply(2);
    prober.tick(2_500);
    answer(prober);
    prober.tick(3_000);
    expect(member.roster.awareness.score).toBe(score);
    expect(member.counters).toEqual({ ...noCounts(), probes: 2, indirectProbes: 1, ...counts });
  });

  it("gets the time of a stall again, and missed probes are not made up for (M9)", () => {
    const { prober } = begun(1);
    prober.postpone(3_000);
    expect(prober.nextMs).toBe(5_500);
    prober.tick(5_500);
    expect(prober.nextMs).toBe(6_000);
    prober.acked(1);
    prober.tick(6_000);
    prober.acked(3);
    expect(prober.nextMs).toBe(7_000);
    prober.tick(7_000);
    prober.stop();
    expect(prober.nextMs).toBe(Infinity);
  });

  it.each([
    [true, ["suspect+ping to n1"]],
    [false, []],
  ])("with tellSuspects: %s reminds %j of its own suspicions", (tellSuspects, sent) => {
    const { member, prober } = begun(2, { tellSuspects });
    member.hear(0, suspect(1, 1, "n0"), suspect(2, 1, "n1")).did();
    member.rumours();
    prober.remindSuspects(3_000);
    expect(member.did()).toEqual(sent);
  });
});

describe("probes for others", () => {
  function helper() {
    const member = new LoneMember(0);
    const probes = new IndirectProbes(member.roster, member.packets, member.sequence);
    const ask = (from: number, nowMs: number, nack = true): void =>
      probes.ask(at(from), { kind: "indirect-ping", sequence: 7, target: "n9", targetAddress: at(9), nack }, nowMs);
    return { member, probes, ask };
  }

  it("get one answer each: the ack, or a nack in time if they want one", () => {
    const { member, probes, ask } = helper();
    for (const from of [1, 2, 3, 4]) ask(from, 100 * from, from !== 3);
    member.did();
    probes.acked(2);
    expect([member.did(), probes.nextMs]).toEqual([["ack to n2"], 500]);
    probes.tick(500);
    expect([member.did(), probes.nextMs]).toEqual([["nack to n1"], 700]);
    probes.tick(800);
    expect([member.did(), probes.nextMs]).toEqual([["nack to n4"], Infinity]);
  });

  it("are refused beyond 1,024", () => {
    const { member, ask } = helper();
    for (let count = 0; count < 1_025; count++) ask(1, 0);
    expect(member.counters).toMatchObject({ probesForOthers: 1_024, probesForOthersRefused: 1 });
  });
});

describe("push/pull", () => {
  function started(others: number, seeds: readonly number[], random = 0.5) {
    const member = new LoneMember(others);
    member.random = () => random;
    const exchanges = new PushPull(member.roster, member.loads, member.sequence, seeds.map(at));
    exchanges.start(0);
    const tick = (): [number, ...string[]] => {
      const nowMs = exchanges.nextMs;
      member.did();
      exchanges.tick(nowMs);
      return [nowMs, ...member.did().map((text) => text.replace("sync-request to ", ""))];
    };
    return { member, exchanges, tick };
  }
  const entryOf = (index: number): SyncEntry => ({
    profile: profileOf(index),
    incarnation: 1,
    state: "alive",
    load: { incarnation: 1, version: 1, level: 3 },
  });

  it("tries three other seeds with growing pauses, and keeps at most eight streams open", () => {
    const { member, exchanges, tick } = started(0, [0, 1, 2, 3, 4]);
    expect(Array.from({ length: 6 }, tick)).toEqual([
      [0, "n3", "n4", "n1"],
      [1_000, "n3", "n4", "n1"],
      [3_000, "n3", "n4"],
      [7_000],
      [15_000],
      [25_000],
    ]);
    for (const id of [1, 1, 99]) exchanges.failed(id);
    exchanges.answered(2, { kind: "stream-ack", sequence: 1 }, 25_000);
    expect(member.counters.pushPullsFailed).toBe(2);
    exchanges.setSeeds([at(7)], 26_000);
    expect([tick(), tick()]).toEqual([
      [26_000, "n7"],
      [27_000, "n7"],
    ]);
  });

  it("in a cluster runs every 30 s, and looks for a missing seed every 10 s", () => {
    const { exchanges, tick } = started(1, [7]);
    expect(tick()).toEqual([0, "n7"]);
    exchanges.setSeeds([at(1)], 1);
    expect(Array.from({ length: 6 }, tick)).toEqual([
      [10_000],
      [15_000, "n1"],
      [20_000],
      [30_000],
      [40_000],
      [45_000, "n1"],
    ]);
    exchanges.hasten(46_000);
    expect(tick()).toEqual([46_000, "n1"]);
  });

  it.each([
    [0.24, ["n2", "n77"]],
    [0.25, ["n77"]],
    [0.5, []],
  ])("with 8 live members of 10 and the random number %f contacts %j", (random, names) => {
    const { member, tick } = started(9, [77], random);
    member.hear(0, dead(2), left(3));
    expect(tick()).toEqual([0, ...names]);
    expect(member.counters.reconnects).toBe(names.length === 2 ? 1 : 0);
  });

  it("tells a dead member what the last live one thinks of it", () => {
    const { member, exchanges } = started(1, []);
    member.hear(0, dead(1)).did();
    exchanges.tick(0);
    expect(member.roster.effects).toMatchObject([{ message: { held: { name: "n1", state: "dead" } } }]);
  });

  it("reports only the first exchange that finds a member as a join, and takes one answer to each", () => {
    const { member, exchanges, tick } = started(0, [1, 2, 3]);
    tick();
    const answer = (id: number, ...members: number[]): string[] => {
      expect(
        exchanges.answered(id, { kind: "sync-reply", buckets: [], entries: members.map(entryOf) }, 0),
      ).toBeUndefined();
      return member.did();
    };
    expect([answer(1), answer(2, 2), answer(3, 3), answer(3, 4)]).toEqual([
      [],
      ["n2 joined", "n2 load", "joined-cluster"],
      ["n3 joined", "n3 load"],
      [],
    ]);
    expect(member.counters.pushPulls).toBe(3);
    exchanges.receive({ kind: "sync-finish", entries: [{ ...entryOf(2), state: "left" }] }, 0);
    expect(member.did()).toEqual(["n2 left"]);
  });

  it.each([
    ["n0", "left", 1],
    ["n0", "suspect", 1],
    ["n0", "alive", 0],
    ["n1", "left", 0],
    ["n1", "dead", 0],
  ] as const)("from a caller that expects %s and holds it as %s causes %i refutations", (name, state, refutations) => {
    const { member, exchanges } = started(1, []);
    exchanges.receive(
      { kind: "sync-request", digests: [], held: { name, state, incarnation: 1 }, self: entryOf(2) },
      0,
    );
    expect([member.counters.refutations, member.did()]).toEqual([refutations, ["n2 joined", "n2 load"]]);
  });
});

describe("a member", () => {
  function started(config: Partial<GossipConfig> = {}): Swim {
    const machine = new Swim({
      config: { ...lanConfig, ...config },
      self: profileOf(0),
      random: () => 0.25,
      seeds: [],
    });
    machine.introduce([profileOf(1)], 0);
    machine.start(0);
    return machine;
  }
  function runUntil(machine: Swim, endMs: number): string[] {
    const log: string[] = [];
    for (let nowMs = machine.nextDueMs; nowMs <= endMs; nowMs = machine.nextDueMs)
      log.push(...machine.tick(nowMs).map((effect) => `${nowMs} ${effectText(effect)}`));
    return log;
  }

  it("gossips in its rhythm while it has rumours, and sleeps otherwise", () => {
    const machine = started({ probeIntervalMs: 10_000, retransmitMultiplier: 2 });
    expect(runUntil(machine, 400)).toEqual(["50 alive to n1", "250 alive to n1"]);
    expect(machine.nextDueMs).toBe(2_500);
    machine.setMetadata(Uint8Array.of(1), 1_050);
    expect(machine.tick(1_200)).toEqual([]);
    expect(runUntil(machine, 2_500)).toEqual(["1250 alive to n1", "1450 alive to n1", "2500 ping to n1"]);
  });

  it.each([
    [500, 500, 0, false],
    [501, 500, 1, false],
    [1_000, 500, 1, true],
    [1_000, 0, 0, false],
  ])(
    "that is %i ms late with stallMs %i counts %i stalls, and announces itself again: %s (M9)",
    (lateMs, stallMs, stalls, announces) => {
      const machine = started({ stallMs });
      const did = machine.tick(machine.nextDueMs + lateMs).map(effectText);
      expect([machine.counters.stalls, machine.awareness]).toEqual([stalls, stalls]);
      expect([machine.self.incarnation > 1, did.includes("sync-request to n1")]).toEqual([announces, announces]);
    },
  );

  it("lets neither a probe nor a suspicion expire during its own stall (M9)", () => {
    const machine = started();
    runUntil(machine, 500);
    machine.receive(at(2), [suspect(1)], 500);
    machine.tick(20_000);
    expect([machine.member("n1")?.state, machine.counters.probesFailed]).toEqual(["suspect", 0]);
  });

  it.each([
    [2, "250 departed"],
    [100, "5000 departed"],
  ])("that sends its leave %i times ends with %s, and does nothing else (M6)", (retransmitMultiplier, last) => {
    const machine = started({ retransmitMultiplier });
    machine.leave(0);
    machine.leave(40);
    machine.setSeeds([at(7)], 40);
    expect(runUntil(machine, 40_000).filter((line) => !line.endsWith(" dead to n1"))).toEqual([last]);
    machine.tick(200_000);
    expect(machine.self.state).toBe("left");
  });

  it("forgets old members once a minute", () => {
    const machine = started({ reapMs: 1 });
    machine.receive(at(1), [left(1)], 0);
    runUntil(machine, 59_999);
    expect(machine.members()).toHaveLength(2);
    runUntil(machine, 60_000);
    expect(machine.member("n1")).toBeUndefined();
  });

  it("counts pings for another name and failed exchanges", () => {
    const machine = started();
    expect(machine.receiveStream(at(1), { kind: "stream-ping", sequence: 1, target: "n5" }, 0).reply).toBeUndefined();
    for (const effect of machine.tick(15_000)) if (effect.kind === "dial") machine.dialFailed(effect.id, 15_000);
    expect(machine.counters).toMatchObject({ misdirectedPings: 1, pushPullsFailed: 1 });
  });
});
