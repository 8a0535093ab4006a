import { describe, expect, it } from "vitest";
import type { ProgressCounts } from "../../../../src/core/flow/progress.ts";
import { judge, noStall, type Reading } from "../../../../src/core/remap/stall.ts";
import { type Direction, sections, type WayCounts } from "../../../../src/core/remap/stall-places.ts";

type Packets = readonly [number, number, number, number];

/** What happens in one second. `on` and `back` are the packets at each point. */
interface Second extends Partial<ProgressCounts>, Partial<Record<Direction, Packets>> {
  readonly open?: number;
}

const packetBytes = 100;
const passing: Packets = [50, 50, 50, 50];
const none: Packets = [0, 0, 0, 0];
const healthy: Second = { on: passing, back: passing, working: 20 };

const times = (count: number, second: Second): Second[] => Array.from({ length: count }, () => second);

/** The verdict after each second, once the drain has worked for ten seconds. */
function verdicts(seconds: readonly Second[], answersDirectly = false): (string | undefined)[] {
  const add = ({ packets, bytes }: WayCounts, more = none): WayCounts => {
    const at = (point: 0 | 1 | 2 | 3) => bytes[point] + more[point] * packetBytes;
    return { packets: packets + more[0], bytes: [at(0), at(1), at(2), at(3)] };
  };
  const before = times(10, healthy);
  let state = noStall;
  let way: NonNullable<Reading["way"]> = { on: { packets: 0, bytes: none }, back: { packets: 0, bytes: none } };
  const all = [...before, ...seconds].map(({ on, back, open = 100, ...counts }, index) => {
    way = { on: add(way.on, on), back: add(way.back, back) };
    const progress = { sampled: open, working: 0, stalled: 0, unheard: 0, unserved: 0, ...counts };
    state = judge(state, { atMs: index * 1_000, atSwitch: 100, open, progress, way, answersDirectly });
    return state.place;
  });
  return all.slice(before.length);
}

const changes = (all: readonly (string | undefined)[]) => all.filter((place, i) => i === 0 || place !== all[i - 1]);

describe("the judgement of a drain (R20)", () => {
  it.each(sections)("names $place until packets pass there again, also while none is sent", (section) => {
    const at = (point: number) => (point <= section.after ? 5 : 0);
    const leaking = { [section.direction]: [at(0), at(1), at(2), at(3)] };
    const all = verdicts([...times(4, leaking), ...times(60, {}), healthy]);
    expect(all.slice(3, -1)).toEqual(Array(61).fill(section.place));
    expect(all.at(-1)).toBeUndefined();
  });

  it.each<[string, Second]>([
    ["from-clients", { back: passing, stalled: 20, unheard: 20 }],
    ["back-to-clients", { on: passing, back: passing, stalled: 20 }],
    ["back-in-source", { on: passing, stalled: 20 }],
    ["behind-source", { on: passing, stalled: 20, unserved: 20 }],
    ["back-to-target", { on: passing, back: [50, 50, 20, 20], stalled: 20 }],
    ["in-target", { on: [50, 30, 30, 30], back: passing, stalled: 20, working: 10 }],
  ])("names %s when most connections stall at once", (place, second) => {
    const all = verdicts([...times(5, second), ...times(2, healthy)]);
    expect(changes(all)).toEqual([undefined, place, undefined]);
  });

  it.each<[string, readonly Second[]]>([
    ["from-clients", [{ back: passing }]],
    ["back-to-clients", [{ back: passing, on: [0, 0, 50, 50] }, { on: [50, 50, 0, 0] }]],
    ["back-in-source", [{}, {}]],
    ["to-source", [{ back: passing, on: [50, 50, 0, 0] }]],
  ])("waits for the next retransmissions before it names %s", (place, seconds) => {
    const all = [...times(3, {}), ...seconds, {}].map((second) => ({ ...second, stalled: 20 }));
    expect(changes(verdicts(all))).toEqual([undefined, place]);
  });

  it.each([10, 0])("waits for late retransmissions of clients if only %i of 20 sockets are unheard", (unheard) => {
    const seconds = [...times(4, { back: passing }), { back: passing, on: passing }];
    const all = seconds.map((second) => ({ ...second, stalled: 20, unheard }));
    expect(changes(verdicts(all))).toEqual([undefined, "back-to-clients"]);
  });

  it("does not blame the way between the hosts for the last packets, which the source has reported late", () => {
    const lagging: Second[] = [{ on: passing, back: [0, 0, 50, 50] }, healthy, { on: passing, back: [50, 50, 0, 0] }];
    const all = [...lagging, ...times(5, { on: passing, stalled: 20 })];
    expect(changes(verdicts(all))).toEqual([undefined, "back-in-source"]);
  });

  it.each<[string, readonly Second[]]>([
    ["nearly all of them", [{ on: [0, 0, 11, 11] }, { on: [12, 12, 1, 1] }]],
    ["some of them, twice", [{ on: [0, 0, 2, 2] }, { on: [7, 7, 10, 10] }, { on: [5, 5, 0, 0] }]],
  ])("keeps its verdict after retransmissions if the source has reported %s early", (_name, burst) => {
    const earlierLoss: Second[] = [{ ...healthy, on: [50, 50, 20, 20] }, ...times(12, healthy)];
    const jam = [...times(5, { on: passing, back: passing }), {}, ...burst, ...times(6, {})];
    const all = [...earlierLoss, ...jam.map((second) => ({ ...second, stalled: 20 }))];
    expect(changes(verdicts(all))).toEqual([undefined, "back-to-clients"]);
  });

  it("names the way to the clients, whenever in a second each host reads its figures", () => {
    // Answers are lost after the target from time 0 on. Twelve connections retransmit together, at both ends.
    const retransmissionsMs = [250, 700, 1_550, 3_250, 6_600];
    const sent = (atMs: number, each: number) =>
      (Math.min(atMs, 0) + 20_000) / 4 + retransmissionsMs.filter((ms) => ms <= atMs).length * 12 * each;
    const counts = (firstMs: number, secondMs: number, each: number): WayCounts => {
      const [first, second] = [sent(firstMs, each) * packetBytes, sent(secondMs, each) * packetBytes];
      return { packets: sent(firstMs, each), bytes: [first, first, second, second] };
    };
    const firstVerdict = (phaseMs: number, sourceAgeMs: number, targetAgeMs: number, sampleAgeMs: number) => {
      let state = noStall;
      for (let atMs = phaseMs - 10_000; atMs < 12_000 && state.place === undefined; atMs += 1_000) {
        const [sourceMs, targetMs] = [atMs - sourceAgeMs, atMs - targetAgeMs];
        const way = { on: counts(targetMs, sourceMs, 1), back: counts(sourceMs, targetMs, 2) };
        const stalled = atMs - sampleAgeMs > 1_550 ? 12 : 0;
        const progress = { sampled: 12, working: 12 - stalled, stalled, unheard: 0, unserved: 0 };
        state = judge(state, { atMs, atSwitch: 12, open: 12, progress, way, answersDirectly: false });
      }
      return state.place;
    };
    const found = new Set<string | undefined>();
    const steps = [0, 200, 400, 600, 800, 950];
    for (const phase of steps)
      for (const source of steps)
        for (const target of steps) for (const sample of steps) found.add(firstVerdict(phase, source, target, sample));
    expect([...found]).toEqual(["back-to-clients"]);
  });

  it("waits for a newer sample if packets arrive that no socket has heard", () => {
    const all = [20, 20, 20, 20, 10].map((unheard) => ({ on: passing, back: passing, stalled: 20, unheard }));
    expect(changes(verdicts(all))).toEqual([undefined, "back-to-clients"]);
  });

  const unheard = (stalled: number): Second => ({ back: passing, stalled, unheard: stalled });

  it.each<[string, readonly Second[]]>([
    ["idle connections", times(30, {})],
    ["a few dead clients among idle ones", times(30, unheard(5))],
    ["dead clients among more that work", times(30, { ...healthy, stalled: 15, unheard: 15 })],
    ["clients that die one after the other", Array.from({ length: 40 }, (_, dead) => unheard(dead))],
    ["dead clients that remain when the others end", times(30, { ...unheard(15), open: 15 })],
    ["an interruption of two seconds", [...times(2, { on: [50, 0, 0, 0], stalled: 20 }), ...times(9, healthy)]],
    ["packets that get no answer", times(30, { on: passing })],
    ["scans, which only some points count", times(30, { on: [0, 50, 50, 0], back: [50, 50, 0, 50] })],
    [
      "bursts that the second host reports later",
      times(9, {}).flatMap((): Second[] => [{ on: [50, 50, 0, 0] }, { on: [0, 0, 50, 50] }, {}]),
    ],
    [
      "bursts that the second host reports earlier",
      times(9, {}).flatMap((): Second[] => [{ on: [0, 0, 50, 50] }, { on: [50, 50, 0, 0] }, {}]),
    ],
    ["counters that start again", [{ on: [0, 0, -500, -500] }, ...times(9, healthy)]],
  ])("finds no stall in %s", (_name, seconds) => {
    expect(changes(verdicts(seconds))).toEqual([undefined]);
  });

  it("does not expect answers at the target with direct return", () => {
    expect(changes(verdicts(times(10, { ...healthy, back: [50, 50, 0, 0] }), true))).toEqual([undefined]);
  });
});
