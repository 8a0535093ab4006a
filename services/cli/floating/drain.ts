/** Drains this host's floating addresses. */

import { spawn } from "node:child_process";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { SocketEnds } from "../../../src/core/flow/observe.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import { Handover, type Overrides } from "../../../src/floating/handover/handover.ts";
import { findKnownObjection } from "../../../src/floating/handover/known-objection.ts";
import { findObstacles } from "../../../src/floating/handover/obstacles.ts";
import { type DrainCaller, drainHost } from "../../../src/floating/handover/steps.ts";
import { InterruptionWatch } from "../../../src/floating/history/interruption-watch.ts";
import { backupScriptsOf } from "../../../src/floating/keepalived/instances.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { countNotKept, forecastDrain, tcpCountsOf } from "../../../src/floating/ports/forecast.ts";
import { findScreeningWarnings } from "../../../src/floating/screening.ts";
import { findTrackingShortage } from "../../../src/host/connections/tracking-room.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { isFollowed } from "../../../src/host/dataplane/floating/ports.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type LoginFate, prepareForOwnLogin } from "../own-login.ts";
import type { Shell } from "../shell.ts";
import type { Alongside } from "./alongside.ts";
import { checkDrainOptions, type DrainOptions } from "./drain-options.ts";
import { previewJson, previewLines } from "./drain-preview.ts";
import { followDrain } from "./follow-drain.ts";
import { type FloatingOptions, requireConfig } from "./host-config.ts";

interface Options extends DrainOptions, Overrides, FloatingOptions {
  readonly dryRun?: true;
  readonly atShutdown?: true;
  /** Otherwise the host stays drained until it is resumed. */
  readonly endsAtReboot?: true;
  readonly alongside?: Alongside | undefined;
  readonly leftOut?: readonly IpAddress[];
}

export async function drain(shell: Shell, options: Options): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const beganMs = clock.monotonicMs();
  checkDrainOptions(options);
  const config = await requireConfig(options);
  const served = config.served.filter(({ address }) => !options.leftOut?.includes(address));
  const settings = {
    ...config,
    atShutdown: options.atShutdown,
    outlastsBoot: !options.atShutdown && !options.endsAtReboot,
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
  const interruptions = new InterruptionWatch(kernelReader.diag, clock);
  // At shutdown the addresses move first, because counting takes time on a busy host.
  if (!options.atShutdown) {
    const forecasts = forecastDrain(kernelReader, served, held);
    interruptions.note(new Map(forecasts.map(({ entry, kept }) => [entry.address, tcpCountsOf(kept)])));
    const notifyScripts = held.length > 0 ? backupScriptsOf(handover.mover.instances()) : [];
    if (options.json && options.dryRun)
      terminal.json({ dryRun: true, addresses: previewJson(forecasts), notifyScripts });
    else for (const line of previewLines(forecasts, notifyScripts, options)) say(line);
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
  const endsOwnLogin = prepareForOwnLogin(shell, (login) => fateOfLogin(login, served, options));
  if (options.dryRun) {
    if (!options.json) say("This dry run has changed nothing.");
    return exitCodes.done;
  }
  await drainHost(handover, {
    say,
    note: (text) => terminal.note(text),
    errorOf,
    endsOwnLogin,
    guard: () => resumeIfKilled(options),
    onReady: () => options.alongside?.move(),
    untilFree(watch) {
      // The time for this count must not delay the deadline.
      const notKept = countNotKept(kernelReader, held);
      const { deadline } = options;
      const rest = deadline === undefined ? {} : { deadline: Math.max(0, beganMs + deadline - clock.monotonicMs()) };
      return followDrain(shell, config, served, { ...options, ...rest, notKept, interruptions }, watch);
    },
  });
  return exitCodes.done;
}

function fateOfLogin(
  { local, localPort }: SocketEnds,
  served: readonly FloatingAddress[],
  { onDeadline, closeIdle }: DrainOptions,
): LoginFate | undefined {
  const entry = entryOf(local, served);
  if (entry === undefined) return undefined;
  if (!isFollowed(entry, "tcp", localPort)) return "broken";
  return onDeadline === "cut" || closeIdle !== undefined ? "cut" : "awaited";
}

/** Starts a process that resumes if this one ends before it has disposed the result. A host with a stopped server stays drained. */
function resumeIfKilled({ directory }: FloatingOptions): Disposable {
  const baton = [process.execPath, ...process.argv.slice(1, 2)];
  const command = [
    ...baton,
    "floating",
    "resume",
    "--wait-for-servers=1s",
    ...(directory === undefined ? [] : ["--directory", directory]),
  ];
  const guard = spawn("/bin/sh", ["-c", 'read -r _; exec "$@"', "baton-guard", ...command], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  return { [Symbol.dispose]: () => void guard.kill("SIGKILL") };
}
