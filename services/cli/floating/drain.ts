/** `baton floating drain` and `baton floating resume` */

import { spawn } from "node:child_process";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { Handover, type Overrides } from "../../../src/floating/handover/handover.ts";
import { findKnownObjection } from "../../../src/floating/handover/known-objection.ts";
import { findObstacles } from "../../../src/floating/handover/obstacles.ts";
import { type DrainCaller, drainHost } from "../../../src/floating/handover/steps.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { countNotKept, forecastDrain } from "../../../src/floating/ports/forecast.ts";
import { findScreeningWarnings } from "../../../src/floating/screening.ts";
import { findTrackingShortage } from "../../../src/host/connections/tracking-room.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { checkDrainOptions, type DrainOptions } from "./drain-options.ts";
import { previewJson, previewLines } from "./drain-preview.ts";
import { followDrain } from "./follow-drain.ts";
import { addHint, type FloatingOptions, type HostConfig, readFloating } from "./host-config.ts";

type Options = DrainOptions &
  Overrides &
  FloatingOptions & { readonly dryRun?: true; readonly atShutdown?: true; readonly leftOut?: readonly IpAddress[] };

export async function drain(shell: Shell, options: Options): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const beganMs = clock.monotonicMs();
  checkDrainOptions(options);
  const config = await requireConfig(options);
  const served = config.served.filter(({ address }) => !options.leftOut?.includes(address));
  const settings = {
    ...config,
    atShutdown: options.atShutdown,
    ignorePorts: options.ignorePorts,
    ignoreChecks: options.ignoreChecks,
  };
  const errorOf: DrainCaller["errorOf"] = (outcome, { found, next }) =>
    new CommandFailed(exitCodes[outcome], found, next);
  const warn = (troubles: readonly Trouble[]): void => {
    for (const { found, next } of troubles) terminal.note(`warning: ${found}\nnext: ${next}`);
  };
  const say = (text: string): void => (options.json ? terminal.note(text) : terminal.lines([[text]]));
  using kernelReader = new FloatingKernelReader();
  using handover = new Handover({ ...settings, served }, shell);
  const held = handover.held();
  // At shutdown the addresses move first, because counting takes time on a busy host.
  if (!options.atShutdown) {
    const forecasts = forecastDrain(kernelReader, served, held);
    if (options.json && options.dryRun) terminal.json({ dryRun: true, addresses: previewJson(forecasts) });
    else for (const line of previewLines(forecasts, options)) say(line);
    const shortage = findTrackingShortage("floating");
    if (shortage !== undefined) warn([shortage]);
  }
  const obstacles = findObstacles(kernelReader, settings);
  const refusal =
    obstacles.find(({ refuses }) => refuses) ?? (options.dryRun && findKnownObjection(kernelReader, served));
  if (refusal !== undefined) throw errorOf("refused", refusal);
  warn(obstacles);
  // At shutdown the time is short, and nobody can act on these warnings.
  if (!options.atShutdown)
    warn([...findDatabaseWarnings(kernelReader, config.served), ...findScreeningWarnings(kernelReader, served)]);
  if (options.dryRun) {
    if (!options.json) say("This dry run has changed nothing.");
    return exitCodes.done;
  }
  await drainHost(handover, {
    say,
    note: (text) => terminal.note(text),
    errorOf,
    guard: () => resumeIfKilled(options),
    untilFree(watch) {
      // The time for this count must not delay the deadline.
      const notKept = countNotKept(kernelReader, held);
      const { deadline } = options;
      const rest = deadline === undefined ? {} : { deadline: Math.max(0, beganMs + deadline - clock.monotonicMs()) };
      return followDrain(shell, config, served, { ...options, ...rest, notKept }, watch);
    },
  });
  return exitCodes.done;
}

export async function resume(shell: Shell, options: FloatingOptions): Promise<ExitCode> {
  using handover = new Handover(await requireConfig(options), shell);
  const resumed = handover.file.read() !== undefined;
  await handover.undo();
  if (options.json) shell.terminal.json({ resumed });
  else shell.terminal.lines([[resumed ? "This host may hold its addresses again." : "This host is not drained."]]);
  return exitCodes.done;
}

async function requireConfig(options: FloatingOptions): Promise<HostConfig> {
  const config = await readFloating(options);
  if (config !== undefined && config.served.length > 0) return config;
  throw new CommandFailed(exitCodes.refused, "this host has no floating addresses", addHint);
}

/** Starts a process that runs `baton floating resume` if this one ends before it has disposed the result. */
function resumeIfKilled({ directory }: FloatingOptions): Disposable {
  const baton = [process.execPath, ...process.argv.slice(1, 2)];
  const command = [...baton, "floating", "resume", ...(directory === undefined ? [] : ["--directory", directory])];
  const guard = spawn("/bin/sh", ["-c", 'read -r _; exec "$@"', "baton-guard", ...command], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  return { [Symbol.dispose]: () => void guard.kill("SIGKILL") };
}
