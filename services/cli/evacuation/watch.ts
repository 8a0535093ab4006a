/** Shows the progress of an evacuation's remaps until each has reached a goal or has failed. */

import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { PlannedMove } from "../../../src/core/api/evacuation.ts";
import type { RemapGoal } from "../../../src/core/api/goal.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import { endNote, phaseText } from "../../../src/core/api/report.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { expectFree, expectFreeSources, warnIfOffline } from "../free.ts";
import { progressLines } from "../render/evacuation.ts";
import { Screen } from "../screen.ts";
import type { Shell } from "../shell.ts";
import { warningPrinter } from "../watch.ts";
import { type Followed, follow, type Progress } from "./follow.ts";

export type WatchOptions = Followed & {
  readonly source: string;
  readonly goal: RemapGoal;
  readonly json: boolean;
  readonly undo: boolean;
};

const redrawMs = 200;

/** Returns `done` if every address has reached the goal, `interrupted` after Ctrl-C, and otherwise `failed`. Throws CommandFailed if the instance is in use. */
export async function watchEvacuation(
  shell: Shell,
  coordinators: BatonClient,
  options: WatchOptions,
): Promise<ExitCode> {
  const all = new Map<PlannedMove, Progress>();
  const count = (kind: Progress["kind"]): number => [...all.values()].filter((one) => one.kind === kind).length;
  let stopReason: string | undefined;
  try {
    using sink = sinkOf(shell, options.source, all, options.json);
    stopReason = await follow(coordinators, options, options.goal, (progress) => {
      const before = all.get(progress.move);
      all.set(progress.move, progress);
      sink.show(progress, before);
    });
  } catch (error) {
    if (!shell.signal.aborted) throw error;
    const started = `Stopped watching. ${count("moving")} of ${all.size} remaps have started`;
    const rest = "id" in options && count("waiting") > 0;
    shell.terminal.note(
      rest
        ? `${started}, and the evacuation continues; to start no others: baton evacuations stop ${options.id}`
        : `${started} and continue: baton remaps --open`,
    );
    return exitCodes.interrupted;
  }
  if (stopReason !== undefined) {
    const message = `the evacuation ended before ${count("waiting")} of its ${all.size} remaps had started: ${stopReason}`;
    throw new CommandFailed(exitCodes.failed, message, "see all evacuations: baton evacuations");
  }
  const isAborted = [...all.values()].some((one) => one.kind === "moving" && one.remap.phase === "aborted");
  if (isAborted || count("refused") > 0) return exitCodes.failed;
  if (options.goal !== "completed") return exitCodes.done;
  const remaps = [...all.values()].flatMap((one) => (one.kind === "moving" ? one.remap : []));
  await (options.undo ? expectFreeSources(coordinators, remaps) : expectFree(coordinators, options.source));
  if (!options.undo) await warnIfOffline(shell, coordinators, options.source);
  return exitCodes.done;
}

interface Sink extends Disposable {
  show(progress: Progress, before: Progress | undefined): void;
}

/** One live view on a terminal; otherwise a line or a JSON object for each change of a phase. */
function sinkOf({ terminal }: Shell, source: string, all: ReadonlyMap<PlannedMove, Progress>, json: boolean): Sink {
  if (terminal.live && !json) {
    const screen = new Screen(terminal);
    const draw = (): void => screen.draw(progressLines(source, [...all.values()]));
    const timer = setInterval(draw, redrawMs);
    return {
      show: () => undefined,
      [Symbol.dispose]() {
        clearInterval(timer);
        draw();
        screen[Symbol.dispose]();
      },
    };
  }
  const warn = warningPrinter({ terminal });
  return {
    show(progress, before) {
      const { address, target } = progress.move;
      if (progress.kind === "refused") {
        if (json) terminal.json({ address, target, refused: progress.message });
        else terminal.lines([[`${address} → ${target}: refused, ${progress.message}`]]);
      }
      const where = target === source ? "was at" : "had left";
      if (progress.kind === "gone" && !json) terminal.lines([[`${address}: ${where} ${source} already`]]);
      if (progress.kind !== "moving") return;
      const { remap } = progress;
      if (!json) warn(remap.warnings);
      if (before?.kind === "moving" && before.remap.phase === remap.phase) return;
      const why = remap.phase === "aborted" && remap.error ? `, ${remap.error.code}: ${remap.error.message}` : "";
      if (json) terminal.json(remapToJson(remap));
      else terminal.lines([[`${address} → ${remap.target}: ${phaseText(remap)}${why}${endNote(remap)}`]]);
    },
    [Symbol.dispose]: () => undefined,
  };
}
