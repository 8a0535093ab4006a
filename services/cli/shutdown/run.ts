/** What a host does at its shutdown, and at the next boot. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { cutWithin } from "../../../src/core/evacuation/time-limit.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import { findWithoutPeer } from "../../../src/floating/handover/healthy-peers.ts";
import { HandoverFile, isOfThisBoot } from "../../../src/floating/handover/record.ts";
import { mayHaveConnections } from "../../../src/floating/handover/services.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed, explainFailure } from "../failure.ts";
import { drain } from "../floating/drain.ts";
import { mayNeedNewPorts } from "../floating/found-ports.ts";
import { type FloatingOptions, type HostConfig, readFloating } from "../floating/host-config.ts";
import { resume } from "../floating/resume.ts";
import type { Shell } from "../shell.ts";

/** A failure of the floating addresses' drain does not end the evacuation, nor the other way round. */
export async function drainForShutdown(shell: Shell, limitMs: number, options: FloatingOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  if (config === undefined) return exitCodes.done;
  shell.terminal.lines([[`Draining this host before it shuts down, for at most ${formatDuration(limitMs)}.`]]);
  // The start of this process counts, too.
  const leftMs = (): number => Math.max(0, Math.floor(limitMs - process.uptime() * 1_000));
  const outcomes = await Promise.allSettled([
    config.served.length > 0 && drainFloating(shell, config, leftMs, options),
    config.isInCluster &&
      import("./evacuate-self.ts").then(({ evacuateSelf }) => evacuateSelf(shell, leftMs(), options)),
  ]);
  shell.signal.throwIfAborted();
  const failures = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? explainFailure(outcome.reason) : []));
  for (const line of failures.flatMap(({ lines }) => lines)) shell.terminal.note(line);
  return failures[0]?.exitCode ?? exitCodes.done;
}

/** A drain by hand since the boot stays, and so does one that `baton drain` has begun. */
export async function resumeAfterBoot(shell: Shell, options: FloatingOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  const record = config && new HandoverFile(config).read();
  if (record?.outlastsBoot) return exitCodes.done;
  // `systemctl soft-reboot` keeps the kernel.
  return record && (record.atShutdown || !isOfThisBoot(record))
    ? await resume(shell, { ...options, onlyUndoes: true })
    : exitCodes.done;
}

async function drainFloating(
  shell: Shell,
  config: HostConfig,
  leftMs: () => number,
  options: FloatingOptions,
): Promise<void> {
  const startMs = Math.floor(process.uptime() * 1_000);
  using kernelReader = new FloatingKernelReader();
  if (mayHaveConnections(kernelReader, config.served) || mayNeedNewPorts(kernelReader, config, options)) {
    const views = await findWithoutPeer(() => surveyPeers(kernelReader, config.served), shell);
    const [trouble] = troublesOf(views);
    const leftOut = [...views.keys()];
    if (trouble !== undefined && leftOut.length === config.served.length)
      throw new CommandFailed(exitCodes.refused, `no peer is healthy: ${trouble.found}`, trouble.next);
    for (const address of leftOut)
      shell.terminal.note(`warning: ${address} has no healthy peer, so baton does not keep its connections`);
    const { deadlineMs: deadline, cutOverMs: cutOver } = cutWithin(leftMs(), startMs);
    await drain(shell, { ...options, atShutdown: true, leftOut, onDeadline: "cut", deadline, cutOver });
    return;
  }
  using handover = new Handover({ ...config, atShutdown: true }, shell);
  // The peers must be prepared when the addresses return.
  if (handover.held().length > 0) handover.announce((text) => shell.terminal.note(`warning: ${text}`));
  shell.terminal.lines([["The floating addresses have no connections here."]]);
}
