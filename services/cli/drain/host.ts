/** `baton drain` and `baton resume`. They run the steps for floating addresses, those for a cluster's instance, or both. */

import { resumeWaitMs } from "../../../src/core/api/maintenance.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Alongside } from "../floating/alongside.ts";
import { checkDrainOptions } from "../floating/drain-options.ts";
import { clientsJson } from "../render/clients.ts";
import { hasOnlyFloating, type Shell } from "../shell.ts";
import type { Instance } from "./instance.ts";
import type { HostOptions } from "./options.ts";
import { findSubject, type Subject } from "./subject.ts";

export async function drainHost(shell: Shell, named: string | undefined, options: HostOptions): Promise<ExitCode> {
  const { terminal } = shell;
  checkDrainOptions(options);
  const subject = await findSubject("drain", named, options);
  if (options.to !== undefined && subject.instance === undefined)
    throw new CommandFailed(exitCodes.wrongUsage, "--to is for a cluster: in a pair, keepalived chooses the host");
  await withInstance(shell, subject, options, async (instance) => {
    // The cluster and the peers may both refuse, so no address moves before both have agreed.
    const alongside = instance && (await (await import("./drain-instance.ts")).planDrain(instance));
    try {
      if (subject.isInPair) await (await import("../floating/drain.ts")).drain(shell, { ...options, alongside });
      else if (alongside !== undefined) await drainAlone(shell, alongside, subject, options);
    } catch (error) {
      const state = alongside?.stateText();
      if (state !== undefined) terminal.note(state);
      throw error;
    }
  });
  const resume = subject.isHere ? "baton resume" : `baton resume ${named}`;
  if (!options.json && !options.dryRun) terminal.lines([[`You can switch it off now. Afterwards, run: ${resume}`]]);
  return exitCodes.done;
}

async function drainAlone(
  { terminal }: Shell,
  steps: Alongside,
  { instance }: Subject,
  options: HostOptions,
): Promise<void> {
  if (options.dryRun) {
    if (!options.json) terminal.lines([["This dry run has changed nothing."]]);
    return;
  }
  await steps.move();
  const clients = await steps.untilFree();
  if (options.json) terminal.json({ free: true, ...clientsJson(clients) });
  else terminal.lines([[`${instance} is free.`]]);
}

export async function resumeHost(shell: Shell, named: string | undefined, options: HostOptions): Promise<ExitCode> {
  const { clock } = shell;
  const endMs = clock.monotonicMs() + (options.deadline ?? (options.dryRun ? 0 : resumeWaitMs));
  const subject = await findSubject("resume", named, options);
  await withInstance(shell, subject, options, async (instance) => {
    const bringBack = instance && (await (await import("./resume-instance.ts")).planResume(instance));
    const waitMs = Math.max(0, Math.round((endMs - clock.monotonicMs()) / 1_000) * 1_000);
    if (subject.isInPair) await (await import("../floating/resume.ts")).resume(shell, { ...options, waitMs });
    if (!options.dryRun) await bringBack?.();
  });
  return exitCodes.done;
}

/** A host without a cluster does not load gRPC. */
async function withInstance(
  shell: Shell,
  { instance: name, isHere, isInPair }: Subject,
  options: HostOptions,
  body: (instance: Instance | undefined) => Promise<void>,
): Promise<void> {
  if (name === undefined) return await body(undefined);
  if (!isHere && (await hasOnlyFloating(shell, options)))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "a host of a pair acts only for itself",
      `run the command on ${name}`,
    );
  await (await import("./instance.ts")).connect({ shell, options, name, isHere, isInPair }, body);
}
