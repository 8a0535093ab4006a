/** Ends the drain of this host's floating addresses. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import { Handover, type Overrides } from "../../../src/floating/handover/handover.ts";
import { findWithoutPeer } from "../../../src/floating/handover/healthy-peers.ts";
import { isOfThisBoot } from "../../../src/floating/handover/record.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { type FloatingOptions, type HostConfig, requireConfig } from "./host-config.ts";

export interface ResumeOptions extends FloatingOptions, Pick<Overrides, "ignorePorts"> {
  /** How long to wait for the servers that listened before the drain. Without it, a stopped server only causes a warning. */
  readonly waitMs?: number | undefined;
  readonly dryRun?: true | undefined;
}

const pollMs = 250;

/** @throws CommandFailed if a server is still stopped after `waitMs`. The host then stays drained. */
export async function resume(shell: Shell, options: ResumeOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const { waitMs, dryRun, ignorePorts } = options;
  const config = await requireConfig(options);
  using handover = new Handover({ ...config, ignorePorts }, shell);
  const record = handover.file.read();
  if (waitMs !== undefined && record !== undefined && !dryRun) {
    await untilServersListen(shell, handover, waitMs);
    if (!isOfThisBoot(record)) await untilPeersAnswer(shell, config);
  }
  const unserved = await handover.unserved();
  const stoppedPorts = unserved?.ports ?? [];
  if (unserved !== undefined)
    terminal.note(`warning: ${unserved.found}\nnext: start the server;  baton resume  waits for it`);
  if (!dryRun) await handover.undo();
  const isDrained = record !== undefined;
  const outcome = dryRun ? { dryRun, drained: isDrained } : { resumed: isDrained };
  const text = dryRun
    ? "This host is drained, and would take its addresses back. This dry run has changed nothing."
    : "This host may hold its addresses again.";
  if (options.json) terminal.json({ ...outcome, ...(stoppedPorts.length > 0 && { stoppedPorts }) });
  else terminal.lines([[isDrained ? text : "This host is not drained."]]);
  return exitCodes.done;
}

async function untilServersListen(
  { terminal, clock, signal }: Shell,
  handover: Handover,
  waitMs: number,
): Promise<void> {
  const endMs = clock.monotonicMs() + waitMs;
  let unserved = await handover.unserved();
  const limit = Number.isFinite(waitMs) ? ` up to ${formatDuration(waitMs)}` : "";
  if (unserved !== undefined) terminal.note(`Waiting${limit} for a server to listen at ${unserved.ports.join(", ")}.`);
  while (unserved !== undefined) {
    if (clock.monotonicMs() >= endMs)
      throw new CommandFailed(
        exitCodes.refused,
        `${unserved.found}, so it stays drained`,
        `start the server and try again, or run  baton resume --ignore-ports ${unserved.ports.join(",")}`,
      );
    await clock.sleep(pollMs, signal);
    unserved = await handover.unserved();
  }
}

/** After a boot the agent may still be starting. A dead peer is no reason to stay drained. */
async function untilPeersAnswer(shell: Shell, { served }: HostConfig): Promise<void> {
  using kernelReader = new FloatingKernelReader();
  const views = await findWithoutPeer(() => surveyPeers(kernelReader, served), shell);
  for (const { found, next } of troublesOf(views)) shell.terminal.note(`warning: ${found}\nnext: ${next}`);
}
