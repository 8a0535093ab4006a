/** Ends the drain of this host's floating addresses. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import type { Reason, Verdict } from "../../../src/core/api/maintenance.ts";
import { isInService, reasonTo } from "../../../src/core/maintenance/verdict.ts";
import { thisHost } from "../../../src/floating/handover/client-facts.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import { findWithoutPeer } from "../../../src/floating/handover/healthy-peers.ts";
import { findMoverFault } from "../../../src/floating/handover/mover-facts.ts";
import { isOfThisBoot } from "../../../src/floating/handover/record.ts";
import { returnMsOf, untilBack } from "../../../src/floating/handover/return.ts";
import type { Overrides } from "../../../src/floating/handover/settings.ts";
import { drainHost, type PairFacts } from "../../../src/floating/handover/steps.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { callerOf, resumeIfKilled } from "./drain-caller.ts";
import { type FloatingOptions, type HostConfig, requireConfig } from "./host-config.ts";

export interface ResumeOptions extends FloatingOptions, Omit<Overrides, "ignoreChecks"> {
  /** How long the command may wait. Without it, a stopped server only causes a warning. */
  readonly waitMs?: number | undefined;
  readonly dryRun?: true | undefined;
  /** Only lets the host hold its addresses again, whatever its mover and its clients do. */
  readonly onlyUndoes?: true;
}

interface Resumption {
  readonly shell: Shell;
  readonly config: HostConfig;
  readonly options: ResumeOptions;
  readonly handover: Handover;
  readonly endMs: number;
}

/** `logged`: a server or keepalived logs each look. */
const pollMs = { plain: 250, logged: 1_000 } as const;
/** However short the deadline is, the return of the addresses and their first clients get this long. */
const watchMinMs = 15_000;

/** @throws CommandFailed if the host can't serve after `waitMs`, or fails its clients. It then stays drained. */
export async function resume(shell: Shell, options: ResumeOptions): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const { waitMs, dryRun, ignorePorts, check } = options;
  const config = await requireConfig(options);
  using handover = new Handover({ ...config, ignorePorts, check }, shell);
  const resumption = { shell, config, options, handover, endMs: clock.monotonicMs() + (waitMs ?? 0) };
  const record = handover.file.read();
  const isDrained = record !== undefined;
  const { refusal, stoppedPorts } = await untilFit(resumption);
  const ports = stoppedPorts.length > 0 && { stoppedPorts };
  if (dryRun && options.json) terminal.json({ dryRun, drained: isDrained, ...ports });
  if (refusal !== undefined) {
    const state = isDrained ? ", so it stays drained" : "";
    if (waitMs !== undefined) throw new CommandFailed(exitCodes.refused, `${refusal.text}${state}`, refusal.next);
    terminal.note(`warning: ${refusal.text}\nnext: start the server;  baton resume  waits for it`);
  }
  for (const text of handover.checks.deferredTexts) terminal.note(`warning: ${text}`);
  if (!dryRun) {
    if (waitMs !== undefined && isDrained && !isOfThisBoot(record)) await untilPeersAnswer(resumption);
    await handover.undo();
    if (!options.onlyUndoes) await expectServing(resumption, isDrained);
  }
  const text = dryRun
    ? "This host is drained, and would take its addresses back. This dry run has changed nothing."
    : "This host may hold its addresses again.";
  if (!options.json) terminal.lines([[isDrained ? text : "This host is not drained."]]);
  else if (!dryRun) terminal.json({ resumed: isDrained, ...ports });
  return exitCodes.done;
}

function judge(facts: PairFacts, { ignore }: ResumeOptions): Verdict {
  return isInService({ host: thisHost, ...facts }, ignore);
}

/** Returns when nothing forbids the resume, or at the deadline. */
async function untilFit({
  shell,
  config,
  options,
  handover,
  endMs,
}: Resumption): Promise<{ readonly refusal: Reason | undefined; readonly stoppedPorts: readonly string[] }> {
  const { terminal, clock, signal } = shell;
  const { waitMs = 0 } = options;
  const limit = Number.isFinite(waitMs) ? ` up to ${formatDuration(waitMs)}` : "";
  for (let told = ""; ; ) {
    const unserved = await handover.servers.unserved();
    const stoppedPorts = unserved?.ports ?? [];
    const next = `start the server and try again, or run  baton resume --ignore-ports ${stoppedPorts.join(",")}`;
    const facts: PairFacts =
      unserved !== undefined || options.onlyUndoes
        ? { servers: unserved && { found: unserved.found, next } }
        : { mover: await findMoverFault(config, shell), checks: await handover.checks.atThisHost() };
    const verdict = judge(facts, options);
    const refusal = reasonTo("refuse", verdict);
    const leftMs = endMs - clock.monotonicMs();
    if (refusal === undefined || leftMs <= 0) {
      for (const notice of verdict.notices) terminal.note(notice);
      return { refusal, stoppedPorts };
    }
    const awaited = unserved ? ` for a server to listen at ${stoppedPorts.join(", ")}` : `, because ${refusal.text}`;
    if (awaited !== told) terminal.note(`Waiting${limit}${awaited}.`);
    told = awaited;
    await clock.sleep(Math.min(leftMs, unserved ? pollMs.plain : pollMs.logged), signal);
  }
}

/** After a boot the agent may still be starting. A dead peer is no reason to stay drained. */
async function untilPeersAnswer({ shell, config, options, endMs }: Resumption): Promise<void> {
  using kernelReader = new FloatingKernelReader();
  const survey = (): ReturnType<typeof surveyPeers> => surveyPeers(kernelReader, config.served);
  const views = await findWithoutPeer(survey, shell, options.onlyUndoes ? undefined : endMs);
  for (const { found, next } of troublesOf(views)) shell.terminal.note(`warning: ${found}\nnext: ${next}`);
}

/** Watches the addresses that the mover returns at once, and drains this host again if it does not serve their clients. */
async function expectServing(resumption: Resumption, wasDrained: boolean): Promise<void> {
  const { shell, options, handover } = resumption;
  const { terminal, clock, signal } = shell;
  const endMs = Math.max(resumption.endMs, clock.monotonicMs() + watchMinMs);
  const warn = (text: string): void => terminal.note(`warning: ${text}`);
  const instances = handover.mover.instances();
  if (wasDrained && instances.every(({ preempts }) => preempts))
    await untilBack(handover, Math.min(returnMsOf(instances), endMs - clock.monotonicMs()), signal);
  const checks = await handover.checks.afterMove((address) => handover.has(address), warn, endMs);
  for (;;) {
    const [reason] = judge({ checks, clients: handover.clients() }, options).reasons;
    if (reason === undefined) return;
    if (reason.action !== "wait") {
      if (wasDrained) await drainAgain(resumption);
      throw new CommandFailed(exitCodes.failed, reason.text, reason.next);
    }
    if (clock.monotonicMs() >= endMs)
      throw new CommandFailed(exitCodes.failed, `the deadline has passed, and ${reason.text}`, reason.next);
    await clock.sleep(pollMs.plain, signal);
  }
}

async function drainAgain({ shell, config, options }: Resumption): Promise<void> {
  using handover = new Handover({ ...config, ignorePorts: options.ignorePorts, outlastsBoot: true }, shell);
  try {
    await drainHost(handover, {
      ...callerOf(shell, options),
      outlastsCommand: false,
      guard: () => resumeIfKilled(options),
      untilFree: async () => shell.terminal.note("baton has undone the resume: this host is drained again."),
    });
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error;
    shell.terminal.note(`warning: baton could not hand the addresses back: ${error.message}`);
  }
}
