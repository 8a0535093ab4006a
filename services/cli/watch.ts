/**
 * Watches a remap until it reaches a phase. A terminal shows a live view, --json prints one object per change, and
 * other output gets one line per phase, and one when a stall begins or ends.
 */

import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import { hasReached, type RemapGoal } from "../../src/core/api/goal.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import { remapToJson } from "../../src/core/api/remap-json.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { CommandFailed } from "./failure.ts";
import { expectFreeSources } from "./free.ts";
import { warnOfAwaitedLogin } from "./remap-login.ts";
import { advanceView, type LiveView, liveFrame, phaseChangeLine } from "./render/live.ts";
import { Screen } from "./screen.ts";
import type { Shell } from "./shell.ts";

const redrawMs = 200;

interface WatchOptions {
  readonly goal: RemapGoal;
  readonly json: boolean;
  /** Other watches write to the same terminal, so it can't show a live view. */
  readonly isShared?: boolean;
}

/** Shows each update of a watched remap. */
interface Sink extends Disposable {
  show(remap: Remap): void;
}

/**
 * Returns `done` when the goal is reached, `failed` if the remap was aborted, and `interrupted` after Ctrl-C. Throws
 * CommandFailed if the remap is completed but the address has returned to the source, so that a script does not stop an
 * instance that is in use.
 */
export async function watchRemap(
  shell: Shell,
  coordinators: BatonClient,
  options: WatchOptions & { readonly id: string },
): Promise<ExitCode> {
  const { id, goal, json, isShared } = options;
  try {
    using sink = json ? jsonSink(shell) : shell.terminal.live && !isShared ? screenSink(shell) : lineSink(shell);
    let needsLook = goal === "completed";
    for await (const remap of coordinators.watchRemap(id)) {
      if (needsLook)
        await warnOfAwaitedLogin(shell, coordinators, () => ({ underWay: [remap] }), `baton remaps watch ${id}`);
      needsLook = false;
      sink.show(remap);
      if (!hasReached(remap, goal)) continue;
      if (remap.phase === "aborted") return exitCodes.failed;
      if (goal === "completed") await expectFreeSources(coordinators, [remap]);
      return exitCodes.done;
    }
  } catch (error) {
    if (!shell.signal.aborted) throw error;
    shell.terminal.note(`Stopped watching. The remap continues; to watch it again: baton remaps watch ${id}`);
    return exitCodes.interrupted;
  }
  throw new CommandFailed(
    exitCodes.failed,
    `the coordinator ended the watch before remap ${id} ended`,
    `check the state of the remap: baton remaps show ${id}`,
  );
}

/** Watches all remaps to their goal. Returns the first exit code that is not `done`. */
export async function watchRemaps(
  shell: Shell,
  coordinators: BatonClient,
  remaps: readonly Remap[],
  options: WatchOptions,
): Promise<ExitCode> {
  const isShared = remaps.length > 1;
  const codes = await Promise.all(
    remaps.map(({ id }) => watchRemap(shell, coordinators, { ...options, id, isShared })),
  );
  return codes.find((code) => code !== exitCodes.done) ?? exitCodes.done;
}

/** Prints each warning once. */
export function warningPrinter({ terminal }: Pick<Shell, "terminal">): (warnings?: readonly string[]) => void {
  const warned = new Set<string>();
  return (warnings = []) => {
    for (const warning of warnings) if (warned.size < warned.add(warning).size) terminal.note(`Warning: ${warning}.`);
  };
}

function jsonSink({ terminal }: Shell): Sink {
  return { show: (remap) => terminal.json(remapToJson(remap)), [Symbol.dispose]: () => {} };
}

function lineSink({ terminal }: Shell): Sink {
  let last: string | undefined;
  const warn = warningPrinter({ terminal });
  return {
    show: (remap) => {
      warn(remap.warnings);
      const state = `${remap.phase} ${remap.stall?.place}`;
      if (state !== last) terminal.lines([phaseChangeLine(remap)]);
      last = state;
    },
    [Symbol.dispose]: () => {},
  };
}

function screenSink({ terminal, clock }: Shell): Sink {
  const screen = new Screen(terminal);
  let view: LiveView | undefined;
  const draw = (): void => {
    if (view !== undefined) screen.draw(liveFrame(view, clock.nowMs()));
  };
  const timer = setInterval(draw, redrawMs);
  return {
    show: (remap) => {
      view = advanceView(view, remap, clock.nowMs());
      draw();
    },
    [Symbol.dispose]: () => {
      clearInterval(timer);
      screen[Symbol.dispose]();
    },
  };
}
