import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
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

it("does not count as kept what ended with its server, and counts it once for all processes (Z22)", () => {
  const ofCommand = { kind: "interrupted", address, count: 7 } as const;
  const ofAgent = { ...away(3, 0), interrupted: 7 };
  expect(after(here(0), away(1, 10), ofAgent, ofCommand).moves.map(keptOf)).toEqual([3]);
  expect(after(here(0), away(1, 0), ofCommand).moves).toMatchObject([{ connections: 7, interrupted: 7 }]);
  // The operator has stopped the server after the command's report.
  expect(after(here(0), away(1, 10), away(2, 0), ofAgent).moves.map(keptOf)).toEqual([10]);
});
