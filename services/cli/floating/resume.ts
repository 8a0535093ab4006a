/** Ends the drain of this host's floating addresses. */

import { overridesOf } from "../../../src/core/api/overrides.ts";
import { placeSentences } from "../../../src/core/maintenance/drain-story.ts";
import { untestedMove } from "../../../src/core/maintenance/dry-run.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import { findWithoutPeer } from "../../../src/floating/handover/healthy-peers.ts";
import { type ResumeCaller, type Resumed, resumeHost } from "../../../src/floating/handover/resume-steps.ts";
import type { Overrides } from "../../../src/floating/handover/settings.ts";
import { placementsOf } from "../../../src/floating/handover/steps.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { peersOf } from "../../../src/host/dataplane/floating/layout.ts";
import { Story } from "../drain/story.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { clientsJson } from "../render/clients.ts";
import type { Shell } from "../shell.ts";
import { callerOf, resumeIfKilled } from "./drain-caller.ts";
import { type FloatingOptions, type HostConfig, requireConfig } from "./host-config.ts";

export type ResumeOptions = FloatingOptions & Overrides & Pick<ResumeCaller, "waitMs" | "dryRun" | "onlyUndoes">;

/** @throws CommandFailed if the host can't serve after `waitMs`, or fails its clients. It then stays drained. */
export async function resume(shell: Shell, options: ResumeOptions): Promise<ExitCode> {
  const { terminal, clock, signal } = shell;
  const { waitMs, dryRun, onlyUndoes, check } = options;
  const config = { ...(await requireConfig(options)), ...overridesOf(options) };
  const portsOf = ({ stoppedPorts }: Resumed): Partial<Pick<Resumed, "stoppedPorts">> =>
    stoppedPorts.length > 0 ? { stoppedPorts } : {};
  using handover = new Handover({ ...config, check }, shell);
  const resumed = await resumeHost(handover, {
    ...callerOf(shell, options),
    ...{ signal, waitMs, dryRun, onlyUndoes },
    onJudged(found) {
      const untested = found.wasDrained ? [untestedMove] : [];
      if (dryRun && options.json) terminal.json({ dryRun, drained: found.wasDrained, ...portsOf(found), untested });
    },
    untilPeersAnswer: (endMs) => untilPeersAnswer(shell, config, onlyUndoes ? undefined : endMs),
    guard: () => resumeIfKilled(options),
    openUndo: () => new Handover({ ...config, outlastsBoot: true }, { clock, signal: new AbortController().signal }),
  });
  const story = new Story(shell, options);
  const { wasDrained, notices } = resumed;
  if (notices !== undefined) story.say([...placeSentences(placementsOf(handover, config.served)), ...notices]);
  if (!options.json)
    story.say(
      wasDrained
        ? [...(dryRun ? [untestedMove] : []), verdictOf(resumed, options)]
        : ["This host is not drained.", ...hints(config)],
    );
  else if (!dryRun) terminal.json({ resumed: wasDrained, ...portsOf(resumed), ...clientsJson(resumed.clients) });
  return exitCodes.done;
}

function verdictOf({ notices }: Resumed, { dryRun }: ResumeOptions): string {
  if (dryRun) return "This host is drained, and would take its addresses back. This dry run has changed nothing.";
  return notices === undefined ? "This host may hold its addresses again." : "This host is in service again.";
}

/** The operator may have meant a peer. */
function hints({ served }: HostConfig): string[] {
  using kernelReader = new FloatingKernelReader();
  const drained = peersOf(served).filter((peer) => kernelReader.ofPeer("leaves", peer)?.size);
  return drained.map((peer) => `${peer} is drained. To resume it, run  baton resume  there.`);
}

/** After a boot the agent may still be starting. A dead peer is no reason to stay drained. */
async function untilPeersAnswer(shell: Shell, config: HostConfig, endMs: number | undefined): Promise<void> {
  using kernelReader = new FloatingKernelReader();
  const views = await findWithoutPeer(() => surveyPeers(kernelReader, config.served), shell, endMs);
  for (const { found, next } of troublesOf(views)) shell.terminal.note(`warning: ${found}\nnext: ${next}`);
}
