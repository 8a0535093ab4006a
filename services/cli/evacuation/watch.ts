/** Waits until each remap of an evacuation has reached a goal or has failed. */

import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { RemapGoal } from "../../../src/core/api/goal.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { expectFree, expectFreeSources, warnIfOffline } from "../free.ts";
import { type Awaited, awaitedOf, warnOfAwaitedLogin } from "../remap-login.ts";
import type { Shell } from "../shell.ts";
import { type Followed, follow } from "./follow.ts";
import { type EvacuationView, ProgressView, phaseLine } from "./view.ts";

export type WatchOptions = Followed & {
  readonly source: string;
  readonly goal: RemapGoal;
  readonly json: boolean;
  readonly undo: boolean;
};

/** Returns `done` if every address has reached the goal, `interrupted` after Ctrl-C, and otherwise `failed`. Throws CommandFailed if the instance is in use. */
export async function watchEvacuation(
  shell: Shell,
  coordinators: BatonClient,
  options: WatchOptions,
): Promise<ExitCode> {
  const view = new ProgressView(shell, { ...options, lineOf: phaseLine });
  try {
    if (options.goal === "completed") await warnOfLogin(shell, coordinators, options);
    await followEvacuation(coordinators, options, view, shell.signal);
  } catch (error) {
    if (!shell.signal.aborted) throw error;
    const started = `Stopped watching. ${view.count("moving")} of ${view.moves.length} remaps have started`;
    const rest = "id" in options && view.count("waiting") > 0;
    shell.terminal.note(
      rest
        ? `${started}, and the evacuation continues; to start no others: baton evacuations stop ${options.id}`
        : `${started} and continue: baton remaps --open`,
    );
    return exitCodes.interrupted;
  }
  if (view.failed > 0) return exitCodes.failed;
  if (options.goal !== "completed") return exitCodes.done;
  const remaps = view.moves.flatMap((one) => (one.kind === "moving" ? one.remap : []));
  await (options.undo ? expectFreeSources(coordinators, remaps) : expectFree(coordinators, options.source));
  if (!options.undo) await warnIfOffline(shell, coordinators, options.source);
  return exitCodes.done;
}

function warnOfLogin(shell: Shell, coordinators: BatonClient, options: WatchOptions): Promise<boolean> {
  if (!("id" in options))
    return warnOfAwaitedLogin(shell, coordinators, () => ({ underWay: options.underWay }), "baton remaps --open");
  const awaited = async (): Promise<Awaited> => awaitedOf(coordinators, await coordinators.getEvacuation(options.id));
  return warnOfAwaitedLogin(shell, coordinators, awaited, `baton evacuations watch ${options.id}`);
}

/** The view has the result. Throws the abort reason, or CommandFailed if somebody has stopped the evacuation. */
export async function followEvacuation(
  coordinators: BatonClient,
  followed: Followed & { readonly goal: RemapGoal },
  view: EvacuationView,
  signal: AbortSignal,
): Promise<void> {
  using _shown = view.open(followed.goal);
  const stopReason = await follow(coordinators, followed, followed.goal, (progress) => view.show(progress), signal);
  if (stopReason === undefined) return;
  const waiting = view.moves.filter(({ kind }) => kind === "waiting");
  const message = `the evacuation ended before ${waiting.length} of its ${view.moves.length} remaps had started: ${stopReason}`;
  throw new CommandFailed(exitCodes.failed, message, "see all evacuations: baton evacuations");
}
