import pino from "pino";
import { expect, test } from "vitest";
import { Announcer } from "../../../src/agent/edges/announcer.ts";
import { type LanRates, lanBudgets } from "../../../src/core/failover/packet-budget.ts";
import type { AgentAddress } from "../../../src/core/node/state.ts";
import type { NetworkDevice } from "../../../src/host/kernel/devices/device.ts";
import { peakPerSecond } from "../../support/packet-rates.ts";
import { follow, ip, plain, states } from "../host/dataplane/agent-states.ts";

const hostAddress = ip("10.77.0.11");
const addresses: NetworkDevice["addresses"] = [{ address: hostAddress, prefixLength: 24 }];
const device = { name: "eth0", index: 2, up: true, linkAddress: "02:00:00:00:00:01", addresses } as NetworkDevice;

/** The seconds in which a holder announces its address, while it follows an earlier holder. */
function announced(armedFrom: number, armedUntil: number): number[] {
  const seconds = new Set<number>();
  let second = 0;
  using announcer = new Announcer({
    socket: { send: () => void seconds.add(second) },
    devices: () => [device],
    askForRival: () => undefined,
    budgets: lanBudgets({}, () => 1_000 * second),
    clock: { monotonicMs: () => 1_000 * second, after: () => expect.unreachable() },
    log: pino({ level: "silent" }),
  });
  for (; second < 20; second++) {
    const egress: AgentAddress["egress"] =
      second >= armedFrom && second < armedUntil ? { kind: "armed", link: 6 } : { kind: "normal" };
    const onHost = { hostAddress, announce: "lan" } as const;
    announcer.sync({
      ...states.targetArmed,
      addresses: [{ ...plain, private: plain.address, follows: [follow], onHost, egress }],
    });
  }
  return [...seconds];
}

test("an armed source repeats no announcement for ten seconds", () => {
  expect(announced(7, Infinity)).toEqual([0, 1, 2, 3, 5, 6, 17, 18, 19]);
});

test("a source announces again as soon as its remap is aborted", () => {
  expect(announced(7, 15)).toEqual([0, 1, 2, 3, 5, 6, 15, 16, 17, 18, 19]);
});

test("a new holder announces once, even if it is already armed", () => {
  expect(announced(0, Infinity).slice(0, 2)).toEqual([0, 10]);
});

test("after those ten seconds it asks for each address, and leaves those that their target has taken (X2)", () => {
  const [taken, kept] = [ip("10.77.0.100"), ip("10.77.0.101")];
  const timers: (() => void)[] = [];
  const hosts: (number | undefined)[] = [];
  let nowMs = 0;
  using announcer = new Announcer({
    socket: { send: ({ payload }) => void hosts.push(payload.at(-1)) },
    devices: () => [device],
    askForRival: (address, isArmed) => (isArmed ? () => address === taken : undefined),
    budgets: lanBudgets({}, () => nowMs),
    clock: {
      monotonicMs: () => nowMs,
      after: (_ms, work) => {
        timers.push(work);
        return new DisposableStack();
      },
    },
    log: pino({ level: "silent" }),
  });
  const armed = { onHost: { hostAddress, announce: "lan" }, egress: { kind: "armed", link: 6 } } as const;
  announcer.sync({
    ...states.targetArmed,
    addresses: [taken, kept].map((address) => ({ ...plain, address, private: address, ...armed })),
  });
  hosts.length = 0;
  for (; nowMs < 40_000; nowMs += 250) {
    for (const work of timers.splice(0)) work();
    announcer.tick();
  }
  expect(new Set(hosts)).toEqual(new Set([101]));
});

/** A minute of a host that has just got 30 addresses with standbys. */
function announceMany(rates: LanRates, rival: "none" | "answers" | "unasked" = "none") {
  const frames: { readonly atMs: number; readonly host: number | undefined }[] = [];
  const [questionsMs, behindMs]: [number[], number[]] = [[], []];
  const timers = new Map<() => void, number>();
  let nowMs = 0;
  const after = (ms: number, work: () => void): Disposable => {
    timers.set(work, nowMs + ms);
    return { [Symbol.dispose]: () => void timers.delete(work) };
  };
  using announcer = new Announcer({
    socket: { send: ({ payload }) => void frames.push({ atMs: nowMs, host: payload.at(-1) }) },
    devices: () => [device],
    askForRival: () => {
      questionsMs.push(nowMs);
      return rival === "unasked" ? "later" : () => rival === "answers";
    },
    budgets: lanBudgets(rates, () => nowMs),
    clock: { monotonicMs: () => nowMs, after },
    log: pino({ level: "silent" }),
  });
  const onHost = { hostAddress, announce: "lan" } as const;
  const held = Array.from({ length: 30 }, (_, at) => ip(`10.77.0.${100 + at}`));
  announcer.sync({
    ...states.targetArmed,
    addresses: held.map((address) => ({ ...plain, address, private: address, onHost })),
  });
  for (; nowMs < 60_000; nowMs += 50) {
    for (const [work, dueMs] of timers) if (dueMs <= nowMs && timers.delete(work)) work();
    if (nowMs % 250 === 0) announcer.tick();
    if (announcer.isBehindAt(device.index)) behindMs.push(nowMs);
  }
  const between = (fromMs: number, toMs: number) => {
    const some = frames.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    return { addresses: new Set(some.map(({ host }) => host)).size, peak: peakPerSecond(some.map(({ atMs }) => atMs)) };
  };
  return { between, questionsMs, behindMs };
}

test("new addresses are announced at once, and later one a second (X14, X15)", () => {
  const { between, questionsMs, behindMs } = announceMany({});
  expect(between(0, 1)).toEqual({ addresses: 30, peak: 60 });
  expect(between(10_000, 60_000)).toEqual({ addresses: 30, peak: 2 });
  expect(peakPerSecond(questionsMs)).toBeLessThanOrEqual(2);
  expect(behindMs).toEqual([]);
});

test("paced announcements name each address before they repeat one (X15)", () => {
  const { between, behindMs } = announceMany({ announcementsPerSecond: 4 });
  expect(between(0, 15_000)).toEqual({ addresses: 30, peak: 4 });
  expect(between(0, 60_000).peak).toBe(4);
  expect(behindMs.at(-1)).toBe(13_950);
});

test.each(["answers", "unasked"] as const)("no announcement is repeated if a rival may exist: %s (W11)", (rival) => {
  expect(announceMany({}, rival).between(1, 60_000).addresses).toBe(0);
});
