/** What a drain of many addresses prints, in a pair and in a cluster (Z40). */
import { expect, test } from "vitest";
import { RemapStory } from "../../../services/cli/drain/remap-story.ts";
import { Story } from "../../../services/cli/drain/story.ts";
import { previewLines } from "../../../services/cli/floating/drain-preview.ts";
import { progressPrinter } from "../../../services/cli/floating/drain-view.ts";
import { moveReports } from "../../../services/cli/render/moves.ts";
import { type Line, renderLines } from "../../../services/cli/render/text.ts";
import { createShell, type Shell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { noEnds } from "../../../src/core/api/end-counts.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import type { Progress } from "../../../src/floating/drain/progress.ts";
import type { RecordedMove } from "../../../src/floating/history/moves.ts";
import { layoutOfMany } from "../../support/floating-layouts.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { abortedRemap, drainingRemap, ip } from "../cluster/rpc/remap-samples.ts";

const { addresses } = layoutOfMany(4, 200, () => 80);
const { busy: _busy, estimate: _estimate, ...plainRemap } = drainingRemap;
const plain = (lines: readonly Line[]): string[] => renderLines(lines, { colours: false, width: 0 });

function recording(): { readonly shell: Shell; readonly clock: SimulatedClock; readonly printed: string[] } {
  const [printed, clock]: [string[], SimulatedClock] = [[], new SimulatedClock()];
  const lines = (some: readonly Line[]): void => void printed.push(...plain(some));
  const terminal = { ...processTerminal({}), live: false, lines };
  return { shell: createShell(terminal, {}, clock, new AbortController().signal), clock, printed };
}

test("a pair's preview sums up many addresses, and names those whose connections break (Z40)", () => {
  const forecasts = addresses.map((entry, index) => ({
    entry,
    moves: index > 0,
    kept: new Map<Port, number>([["tcp/80", 2]]),
    broken: new Map<Port, number>(index === 6 ? [["tcp/22", 1]] : []),
    udpToLearn: [],
    udpLeftOut: [],
  }));
  expect(previewLines(forecasts, [], {})).toEqual([
    "This host does not hold 10.0.9.1. 2 open connections will finish at this host: tcp/80 (2).",
    "199 addresses move to 10.0.1.12. 398 open connections will finish at this host: tcp/80 (398).",
    expect.stringMatching(/^ {2}The move breaks 1 connection: tcp\/22 \(1\)/),
    "  The connections that break are those of 10.0.9.7.",
  ]);
});

test("a pair's progress is one short line, and another names an address that has not moved (Z40)", async () => {
  const { shell, clock, printed } = recording();
  const groups = { ports: [], networks: [], ages: [] };
  const progress: Progress = {
    busy: addresses
      .slice(0, 150)
      .map(({ address }, index) => ({ address, holdsHere: index === 0, tcp: 2, udp: 0, stillAddressed: false })),
    draining: new Map(addresses.slice(1).map(({ address }) => [address, { tcp: 2, sockets: 2, udp: 0, groups }])),
    ...{ listed: [], remaining: 298, most: 398, groups, estimate: undefined, samples: [] },
  };
  const show = progressPrinter(shell, new Story(shell, {}), {});
  show(progress, 1_000);
  await clock.advance(2_000);
  show(progress, 1_000);
  expect(printed).toEqual([
    "199 of 200 addresses moved, 50 drained. Waiting for 300 connections to end.",
    "Waiting for this host to give up the address (10.0.9.1).",
  ]);
});

test("a pair's report names only the address whose connections were cut (Z40)", () => {
  const moves = addresses.map(({ address }, index): RecordedMove => {
    const cut = index === 6 ? 2 : 0;
    const counts = { connections: 2, remaining: 0, cut, letGo: 0, ended: { ...noEnds, closedByClient: 2 - cut } };
    return { address, state: "drained", peer: ip("10.0.1.12"), atMs: 0, endedAtMs: 1_000, ...counts };
  });
  expect(moveReports(moves)).toEqual([
    "199 addresses moved to 10.0.1.12 and drained: 398 connections survived the move; then 398 closed by the client.",
    expect.stringMatching(/^10.0.9.7 moved to 10.0.1.12 .*then 2 cut\.$/),
  ]);
});

test("a cluster's drain prints its progress and its report in a line each, and names a failure (Z40)", async () => {
  const { shell, clock, printed } = recording();
  const view = new RemapStory(shell, new Story(shell, {}));
  const moves = addresses.map(({ address }) => ({ address, target: "vm-b" }));
  const reach = (phase: Remap["phase"], remaining: number): void => {
    const flows = { ...drainingRemap.flows, atSwitch: 2, remaining, closed: 2 - remaining, cut: 0, lost: 0 };
    for (const [index, move] of moves.entries()) {
      const remap = index === 6 ? abortedRemap : { ...plainRemap, phase, flows };
      view.show({ kind: "moving", move, remap: { ...remap, ...move, id: move.address } });
    }
  };
  const watch = view.open("completed");
  for (const move of moves) view.show({ kind: "waiting", move });
  reach("draining", 2);
  await clock.advance(10_000);
  reach("completed", 0);
  watch[Symbol.dispose]();
  expect([...printed, ...view.report()]).toEqual([
    expect.stringMatching(/^10.0.9.7 → vm-b: aborted/),
    "199 of 200 addresses moved, 0 drained, 1 failed. Waiting for 398 connections to end.",
    expect.stringMatching(/^199 addresses moved to vm-b and drained: 398 connections survived the move; then 398 /),
  ]);
});
