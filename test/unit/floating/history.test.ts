import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { moveJson, moveReports } from "../../../services/cli/render/moves.ts";
import { noEnds } from "../../../src/core/api/end-counts.ts";
import type { EndCounts } from "../../../src/core/api/remap.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { HistoryFile, historyPath } from "../../../src/floating/history/history-file.ts";
import {
  type History,
  inBoot,
  keptOf,
  type Look,
  lostOf,
  movesMax,
  type Observation,
  observe,
} from "../../../src/floating/history/moves.ts";

const [address, peer] = ["10.0.1.100" as IpAddress, "10.0.1.12" as IpAddress];
const away = (atMs: number, remaining: number): Look => ({
  kind: "look",
  address,
  holds: false,
  peer,
  remaining,
  atMs,
  uptimeMs: atMs,
});
const here = (atMs: number): Look => ({ ...away(atMs, 0), holds: true, peer: undefined });
const after = (...all: Observation[]): History => all.reduce(observe, { boot: "a", looks: {}, moves: [] });

it("counts as kept what was neither cut, let go nor lost in a reboot", () => {
  const ends = [
    { kind: "cut", address, count: 1 },
    { kind: "letGo", address, count: 2 },
  ] as const;
  const { moves } = observe(inBoot(after(here(0), away(1, 10), ...ends, away(2, 4)), "b"), away(0, 0));
  expect(moves.map((move) => [move.state, keptOf(move), lostOf(move)])).toEqual([["rebooted", 3, 4]]);
});

it("calls nothing kept unless a peer has taken over in time", () => {
  const keptWithPeerAt = (atMs: number) =>
    after(here(0), { ...away(1, 10), peer: undefined }, away(atMs, 0)).moves.map(keptOf);
  expect([keptWithPeerAt(2_000), keptWithPeerAt(60_000)]).toEqual([[10], [undefined]]);
});

it("ends a drain when the address returns, and ignores a look that another process has overtaken", () => {
  expect(after(here(0), away(2, 5), here(1), away(3, 5), here(4)).moves).toMatchObject([
    { state: "returned", endedAtMs: 4 },
    { state: "arrived", peer },
  ]);
});

it("calls nothing kept in a move that was not planned", () => {
  const { moves } = after(here(0), { ...away(1, 10), isResting: true }, away(2, 0));
  expect(moves.map((move) => [move.state, keptOf(move)])).toEqual([["unplanned", 0]]);
});

it("forgets the oldest moves", () => {
  const { moves } = after(...Array.from({ length: movesMax + 9 }, (_, at) => (at % 2 ? here(at) : away(at, 0))));
  expect([moves.length, moves[0]?.atMs]).toEqual([movesMax, 9]);
});

it("joins what two processes note, also after a damaged file and the lock of a killed one", () => {
  const directory = { stateDirectory: mkdtempSync(join(tmpdir(), "baton-history-")) };
  onTestFinished(() => rmSync(directory.stateDirectory, { recursive: true }));
  const open = () => new HistoryFile(directory, expect.unreachable);
  const [agent, command, lock] = [open(), open(), `${historyPath(directory)}.new`];
  writeFileSync(historyPath(directory), "{");
  agent.note([here(0), away(1, 5)]);
  writeFileSync(lock, "");
  expect(command.note([away(2, 5), { kind: "cut", address, count: 2 }])).toBe(false);
  utimesSync(lock, 0, 0);
  agent.note([away(3, 0)]);
  expect(command.note([])).toBe(true);
  expect(open().moves()).toMatchObject([{ state: "drained", connections: 5, cut: 2 }]);
});

it("says who ended the connections that survived, and blames no end for baton's resets (Z22)", () => {
  const ended = (added: Partial<EndCounts>, stopped = 0) =>
    ({ kind: "ended", address, added: { ...noEnds, ...added }, stopped, isWatched: true }) as const;
  const reportOf = (...all: Observation[]) => after(here(0), away(1, 10), ...all, away(3_001, 0)).moves;
  const softStop = reportOf(ended({ closedByServer: 4 }), ended({ closedByServer: 6 }));
  expect(moveReports(softStop).join()).toMatch(/: 10 connections survived the move; then 10 closed by the server\.$/);
  expect(softStop.map(moveJson)).toMatchObject([{ kept: 10, survived: 10, ended: { closedByServer: 10 } }]);
  expect(softStop.map(moveJson)[0]).not.toHaveProperty("interrupted");
  const killed = reportOf(ended({ closedByServer: 2 }, 1), ended({ closedByServer: 6, resetByServer: 2 }, 6));
  expect(moveReports(killed).join()).toContain(
    "then 1 closed by the server, 2 reset by the server, 7 ended when the server stopped.",
  );
  expect(killed.map(moveJson)).toMatchObject([{ kept: 1, interrupted: 9, ended: { closedByServer: 8 } }]);
  const own = [
    { kind: "cut", address, count: 2 },
    { kind: "letGo", address, count: 1 },
  ] as const;
  const mixed = reportOf(...own, ended({ resetByServer: 7, closedByClient: 2 }));
  expect(moveReports(mixed).join()).toContain(
    "9 connections survived the move; then 2 closed by the client, 4 reset by the server, 1 ended otherwise, 2 cut. baton gave up 1 other connection.",
  );
  expect(mixed.map(moveJson)).toMatchObject([{ kept: 3, interrupted: 4 }]);
});

it("shows the moves that version 0.6.0 has recorded", () => {
  const moves = after(here(0), away(1, 10), away(2, 0)).moves.map((move) => ({ ...move, interrupted: 7 }));
  expect(moves.map(moveJson)).toMatchObject([{ kept: 3, interrupted: 7 }]);
  expect(moveReports(moves).join()).toContain("then 7 ended when the server stopped, 3 ended otherwise");
});
