import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { HungServers } from "../../../src/core/flow/hung-servers.ts";
import { changesOfSocket, noChanges, type Signs } from "../../../src/core/flow/signs.ts";
import { LossLog, lossLogFile, recentLosses } from "../../../src/floating/letting-go/loss-log.ts";
import { LostReplies } from "../../../src/floating/letting-go/lost-replies.ts";

type Behaviour = (nowMs: number) => Partial<Signs>;

const stepMs = 250;
const idle: Behaviour = () => ({});
const working: Behaviour = () => ({ isServed: true, advances: true });
const waiting: Behaviour = () => ({ unreadBytes: 80 });
const retriesBy = (nowMs: number): number => [200, 600, 1_400, 3_000, 6_200, 12_600].filter((ms) => ms <= nowMs).length;
const dead: Behaviour = (nowMs) => ({ unsentBytes: 9, unanswered: retriesBy(nowMs) });
const repeating: Behaviour = (nowMs) => ({ repeats: retriesBy(nowMs) > retriesBy(nowMs - stepMs) });
const unreached: Behaviour = (nowMs) => ({ ...dead(nowMs), ...repeating(nowMs) });
const many = (length: number, behaviour: Behaviour): Behaviour[] => Array.from({ length }, () => behaviour);
const until =
  (endMs: number, first: Behaviour, then: Behaviour): Behaviour =>
  (nowMs) =>
    (nowMs < endMs ? first : then)(nowMs);

/** Runs both judges until the first cut. */
function watch(behaviours: readonly Behaviour[], fromMs = 0): { suspectedMs?: number; cutMs?: number; cut?: number } {
  const [servers, replies] = [new HungServers(), new LostReplies()];
  const doubt: { suspectedMs?: number } = {};
  const quiet = { ...noChanges, port: 80, unreadBytes: 0, unsentBytes: 0, unanswered: 0 };
  for (let nowMs = fromMs; nowMs < 25_000; nowMs += stepMs) {
    const sample = behaviours.map((at, id) => ({ ...quiet, id, client: `10.0.0.${id}` as IpAddress, ...at(nowMs) }));
    const { isSuspect, lost } = replies.judge(sample, nowMs, doubt.suspectedMs);
    if (isSuspect) doubt.suspectedMs ??= nowMs;
    const cut = lost.length + servers.judge(sample, nowMs).length;
    if (cut > 0) return { ...doubt, cutMs: nowMs, cut };
  }
  return doubt;
}

describe("the judges of a drain", () => {
  it("cut only the waiting clients of a hung server, although another port works", () => {
    expect(watch([waiting, idle, () => ({ port: 81, isServed: true })])).toEqual({ cutMs: 2_000, cut: 1 });
  });

  it.each<[string, Behaviour[]]>([
    ["a server that serves another client now and then", [waiting, (ms) => ({ isServed: ms % 1_500 === 0 })]],
    ["a proxy whose client reads slowly", [() => ({ unreadBytes: 80, unsentBytes: 9 })]],
    ["a relay to a slow reader", [() => ({ unreadBytes: 90_000 }), () => ({ unsentBytes: 90_000 })]],
    ["an upload that is read in bursts", [(ms) => ({ unreadBytes: 90_000, isServed: ms % 10_000 === 500 })]],
    ["a connection that this host has opened", [() => ({ unreadBytes: 80, port: undefined })]],
    ["a few dead clients", [...many(3, dead), ...many(3, idle)]],
    ["nothing but a few dead clients", many(3, dead)],
    [
      "a container's dead client while others repeat data",
      [idle, (ms) => ({ ...dead(ms), isGuess: true, repeats: ms > 3_000 })],
    ],
    ["a small share of dead clients", [...many(9, dead), ...many(200, idle)]],
    ["keep-alive packets with data", [(ms) => ({ repeats: ms % 2_000 === 0 })]],
    ["one lost reply", [until(500, unreached, working)]],
  ])("cut nothing for %s", (name, behaviours) => {
    expect(watch(behaviours)).toEqual(name.startsWith("nothing but") ? { suspectedMs: 750 } : {});
  });

  it.each([unreached, repeating, dead])(
    "doubt lost replies, and cut before the retransmission at 3 s (%#)",
    (stalled) => {
      expect(watch([...many(5, stalled), idle, working])).toEqual({ suspectedMs: 750, cutMs: 2_000, cut: 5 });
    },
  );

  it("cut nothing if the way through the holder works", () => {
    expect(watch([until(1_400, unreached, working), until(2_000, repeating, idle)])).toEqual({ suspectedMs: 750 });
  });

  it("give one client with a bad link more time", () => {
    expect(watch([unreached, ...many(50, working)])).toMatchObject({ cutMs: 6_750, cut: 1 });
  });

  it("ignore connections that still back off after a pause", () => {
    expect(watch(many(9, until(13_000, unreached, working)), 7_000)).toEqual({});
  });
});

it.each([
  ["a request arrives", { bytes: 15n, unreadBytes: 5, dataSegments: 2 }, { advances: true }],
  ["the client acknowledges", { bytes: 14n, unsentBytes: 0 }, { advances: true }],
  ["the server reads a request", { bytes: 15n, dataSegments: 2 }, { advances: true, isServed: true }],
  ["the server writes", { unsentBytes: 8 }, { isServed: true }],
  ["the client repeats", { dataSegments: 2 }, { repeats: true }],
])("a socket's counters show that %s", (_, change, signs) => {
  const before = {
    cookie: 1n,
    unanswered: 0,
    bytes: 10n,
    segments: 1,
    dataSegments: 1,
    unreadBytes: 0,
    unsentBytes: 4,
  };
  expect(changesOfSocket(before, { ...before, ...change })).toEqual({ ...noChanges, ...signs });
});

it("the ledger replaces a damaged file, stays small, limits its log and outlasts its agent for ten minutes", () => {
  const directory = { stateDirectory: mkdtempSync(join(tmpdir(), "baton-ledger-")) };
  onTestFinished(() => rmSync(directory.stateDirectory, { recursive: true }));
  writeFileSync(lossLogFile(directory), "[{");
  const [loss, warn] = [{ address: "10.0.1.100" as IpAddress, cause: "server-hung", count: 1 } as const, vi.fn()];
  const lossLog = new LossLog(directory, { warn });
  for (let port = 0; port <= 100; port++) {
    lossLog.note([{ ...loss, port }], 0);
    lossLog.flush([loss], 100 * port);
  }
  expect(warn.mock.calls.map(([{ count }]) => count)).toEqual([1, 100]);
  expect(lossLog.total(loss.address, loss.cause)).toBe(101);
  expect(recentLosses(directory, [loss], 0)).toHaveLength(64);
  new LossLog(directory, { warn }).note([{ ...loss, port: 100 }], 1_000);
  expect(recentLosses(directory, [loss], 600_500)).toMatchObject([{ port: 100, count: 2 }]);
});
