/** What a drain prints while it waits and at its end, at a terminal and in a pipe (V38). */
import { expect, onTestFinished, test, vi } from "vitest";
import { RemapStory } from "../../../services/cli/drain/remap-story.ts";
import { Story } from "../../../services/cli/drain/story.ts";
import { moveReports } from "../../../services/cli/render/moves.ts";
import { table } from "../../../services/cli/render/table.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { noEnds } from "../../../src/core/api/end-counts.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { takeoverSentences } from "../../../src/core/maintenance/drain-story.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { drainingRemap, ip } from "../cluster/rpc/remap-samples.ts";

const columns = 40;
const sentence = "To reset them all, add --deadline 1m --on-deadline cut.";

/** The real terminal, on a standard output that records. `seen`: the lines that are left after all redrawing. */
function output(isTTY: boolean) {
  let rows: string[] = [];
  const write = (text: string): boolean => {
    const [, up] = /\[(\d+)A/.exec(text) ?? [];
    if (up !== undefined) rows = rows.slice(0, -Number(up));
    rows.push(
      ...text
        .replace(/\p{Cc}\[[\d?]*[A-Za-z]|\r/gu, "")
        .split("\n")
        .slice(0, -1),
    );
    return true;
  };
  const stdout = vi.spyOn(process, "stdout", "get").mockReturnValue({ isTTY, columns, write } as typeof process.stdout);
  onTestFinished(() => stdout.mockRestore());
  const shell = { terminal: processTerminal({}), clock: new SimulatedClock() };
  return { ...shell, story: new Story(shell, {}), seen: () => rows };
}

test("a terminal cuts the rows of a table, but no sentence, also in a wait (V38)", async () => {
  const { terminal, clock, story, seen } = output(true);
  terminal.lines(table(["A", "B"], [["x", sentence]]));
  story.say([sentence]);
  story.waitBecause("baton can't tell yet whether vm-b serves the new clients");
  await clock.advance(2_000);
  story.waitBecause("baton can't tell yet whether vm-b serves the new clients");
  expect(seen().slice(1)).toEqual([
    expect.stringMatching(/^x .{37}…$/),
    sentence,
    "Waiting, because baton can't tell yet",
    "whether vm-b serves the new clients.",
  ]);
});

test.each([
  ["a pipe", false],
  ["a terminal", true],
])("%s gets the reason of each wait of a cluster, and then the report of a pair (V38)", async (_, isTTY) => {
  const { clock, story, seen } = output(isTTY);
  const view = new RemapStory({ clock }, story);
  const { busy: _busy, estimate: _estimate, stall: _stall, ...sample } = drainingRemap;
  const { address, target } = sample;
  const move = { address, target };
  const ended = { ...noEnds, closedByClient: 1 };
  const reach = async (phase: Remap["phase"], remaining: number, what: string, forMs: number): Promise<string> => {
    const flows = { ...sample.flows, atSwitch: 1, remaining, closed: 1 - remaining, cut: 0, lost: 0, ended };
    const waitingFor = [{ node: "vm-a", what, sinceMs: 0 }];
    const phaseAtMs = { draining: 0, finalizing: 4_000 };
    view.show({ kind: "moving", move, remap: { ...sample, phase, flows, waitingFor, phaseAtMs, warnings: [] } });
    await clock.advance(forMs);
    return seen().join(" ");
  };
  {
    using _watch = view.open("completed");
    expect(await reach("arming", 0, "to apply its state", 600)).toBe("");
    expect(await reach("draining", 1, "to end 1 connection", 600)).toContain(`for 1 connection of ${address} to end.`);
    expect(await reach("draining", 0, "to be quiet", 2_200)).toContain(`Waiting for vm-a to be quiet (${address}).`);
    await reach("completed", 0, "", 0);
  }
  const before = seen().length;
  expect(before).toBe(isTTY ? 0 : 2);
  story.say([...takeoverSentences(view.placements), ...view.report()]);
  const counts = { connections: 1, remaining: 0, cut: 0, letGo: 0, ended };
  const [ofPair] = moveReports([
    { address, state: "drained", peer: ip("10.0.1.12"), atMs: 0, endedAtMs: 4_000, ...counts },
  ]);
  expect(ofPair).toContain("drained in 4.0 s: 1 connection survived the move; then 1 closed by the client.");
  expect(seen().slice(before)).toEqual([`${target} has taken ${address} over.`, ofPair?.replace("10.0.1.12", target)]);
});

test("a drain without connections reports no loss (V38)", () => {
  const counts = { connections: 0, remaining: 0, cut: 0, letGo: 0 };
  const move = { address: ip("10.0.1.100"), state: "drained", peer: ip("10.0.1.12"), atMs: 0, ...counts } as const;
  expect(moveReports([move])).toEqual(["10.0.1.100 moved to 10.0.1.12, and no old connection is left."]);
});

test("a pipe gets the details of a short wait only if the command ends in it (V38)", () => {
  const { story, seen } = output(false);
  const progress = { counts: { all: 1, moved: 1, drained: 0, failed: 0 }, waits: [{ address: "a", connections: 2 }] };
  story.wait(progress, { details: [["by port"]] });
  story.endWait();
  story[Symbol.dispose]();
  expect(seen()).toEqual(["Waiting for 2 connections of a to end."]);
  story.wait(progress, { details: [["by port"]] });
  story[Symbol.dispose]();
  expect(seen().slice(1)).toEqual(["by port"]);
});
