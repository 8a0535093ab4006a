/** The order of a resume's steps, and its undo if this host fails its clients. The steps gather facts, and the verdict decides. */

import { formatDuration } from "../../core/api/duration.ts";
import type { Reason, Verdict } from "../../core/api/maintenance.ts";
import { briefWaitMs } from "../../core/maintenance/drain-story.ts";
import { subjectOf } from "../../core/maintenance/many-addresses.ts";
import { isInService, reasonTo } from "../../core/maintenance/verdict.ts";
import { thisHost } from "./client-facts.ts";
import type { Handover } from "./handover.ts";
import { isOfThisBoot } from "./record.ts";
import { returnMsOf, untilBack } from "./return.ts";
import { type Caller, type DrainCaller, drainHost, type PairFacts } from "./steps.ts";

/** The command that runs a resume. */
export interface ResumeCaller extends Caller, Pick<DrainCaller, "guard"> {
  readonly signal: AbortSignal;
  /** How long the command may wait. Without it, a stopped server only causes a warning. */
  readonly waitMs?: number | undefined;
  readonly dryRun?: true | undefined;
  /** Only lets the host hold its addresses again, whatever its mover and its clients do. */
  readonly onlyUndoes?: true | undefined;
  /** Learns of the host's state before anything changes or is refused. */
  onJudged?(found: Resumed): void;
  /** Returns when the peers answer after a boot, or at this monotonic time. */
  untilPeersAnswer(endMs: number): Promise<void>;
  /** Opens the handover that drains this host again. Clients fail meanwhile, so Ctrl-C must not end it. */
  openUndo(): Handover;
}

export interface Resumed {
  readonly wasDrained: boolean;
  /** The ports that this host served before its drain, and does not serve now. */
  readonly stoppedPorts: readonly string[];
  /** Of the verdict that the host is in service. Absent: the command has asked for no verdict. */
  readonly notices?: Verdict["notices"];
  readonly clients?: Verdict["clients"];
}

/** `logged`: a server or keepalived logs each look. */
const pollMs = { plain: 250, logged: 1_000 } as const;
/** However short the deadline is, the return of the addresses and their first clients get this long. */
const watchMinMs = 15_000;

/** Throws if the host can't serve after `waitMs`, or fails its clients. It then stays drained. */
export async function resumeHost(handover: Handover, caller: ResumeCaller): Promise<Resumed> {
  const { waitMs, dryRun, onlyUndoes } = caller;
  const endMs = handover.clock.monotonicMs() + (waitMs ?? 0);
  const record = handover.file.read();
  const wasDrained = record !== undefined;
  const { refusal, stoppedPorts } = await untilFit(handover, caller, endMs);
  caller.onJudged?.({ wasDrained, stoppedPorts });
  if (refusal !== undefined) {
    const found = `${refusal.text}${wasDrained ? ", so it stays drained" : ""}`;
    if (waitMs !== undefined) throw caller.errorOf("refused", { found, next: refusal.next });
    caller.note(`warning: ${refusal.text}\nnext: start the server;  baton resume  waits for it`);
  }
  for (const text of handover.checks.deferredTexts) caller.say(text);
  if (dryRun) return { wasDrained, stoppedPorts };
  if (waitMs !== undefined && wasDrained && !isOfThisBoot(record)) await caller.untilPeersAnswer(endMs);
  await handover.undo();
  if (onlyUndoes) return { wasDrained, stoppedPorts };
  const { notices, clients } = await expectServing(handover, caller, endMs, wasDrained);
  return { wasDrained, stoppedPorts, notices, clients };
}

function judge(facts: PairFacts, { ignore }: ResumeCaller): Verdict {
  return isInService({ host: thisHost, ...facts }, ignore);
}

/** Returns when nothing forbids the resume, or at the deadline. */
async function untilFit(
  handover: Handover,
  caller: ResumeCaller,
  endMs: number,
): Promise<{ readonly refusal: Reason | undefined; readonly stoppedPorts: readonly string[] }> {
  const { clock } = handover;
  const { waitMs = 0, signal } = caller;
  const limit = Number.isFinite(waitMs) ? ` up to ${formatDuration(waitMs)}` : "";
  for (let told = ""; ;) {
    const unserved = await handover.servers.unserved();
    const stoppedPorts = unserved?.ports ?? [];
    const next = `start the server and try again, or run  baton resume --ignore ${stoppedPorts.join(",")}`;
    const facts: PairFacts =
      unserved !== undefined || caller.onlyUndoes
        ? { servers: unserved && { found: unserved.found, next } }
        : { mover: await handover.moverFault(), checks: await handover.checks.atThisHost() };
    const verdict = judge(facts, caller);
    const refusal = reasonTo("refuse", verdict);
    const leftMs = endMs - clock.monotonicMs();
    if (refusal === undefined || leftMs <= 0) {
      for (const notice of verdict.notices) caller.note(notice);
      return { refusal, stoppedPorts };
    }
    const awaited = unserved ? ` for a server to listen at ${stoppedPorts.join(", ")}` : `, because ${refusal.text}`;
    if (awaited !== told) caller.note(`Waiting${limit}${awaited}.`);
    told = awaited;
    await clock.sleep(Math.min(leftMs, unserved ? pollMs.plain : pollMs.logged), signal);
  }
}

/** Watches the addresses that the mover returns at once, and drains this host again if it does not serve their clients. */
async function expectServing(
  handover: Handover,
  caller: ResumeCaller,
  deadlineMs: number,
  wasDrained: boolean,
): Promise<Verdict> {
  const { clock } = handover;
  const { signal } = caller;
  const endMs = Math.max(deadlineMs, clock.monotonicMs() + watchMinMs);
  const warn = (text: string): void => caller.note(`warning: ${text}`);
  const instances = handover.mover.instances();
  if (wasDrained && instances.every(({ preempts }) => preempts)) {
    const limitMs = Math.min(returnMsOf(instances), endMs - clock.monotonicMs());
    const away = handover.given().flatMap(({ address }) => (handover.has(address) ? [] : address));
    if (away.length > 0) caller.say(`Waiting up to ${formatDuration(limitMs)} for ${subjectOf(away)} to return.`);
    await untilBack(handover, limitMs, signal);
  }
  const checks = await handover.checks.afterMove((address) => handover.has(address), warn, endMs);
  for (let polls = 0; ; polls++) {
    const verdict = judge({ checks, clients: handover.clients() }, caller);
    const [reason] = verdict.reasons;
    if (reason === undefined) return verdict;
    const { text, next } = reason;
    if (reason.action !== "wait") {
      if (wasDrained) await drainAgain(caller);
      throw caller.errorOf("failed", { found: text, next });
    }
    if (clock.monotonicMs() >= endMs)
      throw caller.errorOf("failed", { found: `the deadline has passed, and ${text}`, next });
    if (polls === Math.ceil(briefWaitMs / pollMs.plain)) caller.say(`Waiting, because ${text}.`);
    await clock.sleep(pollMs.plain, signal);
  }
}

async function drainAgain(caller: ResumeCaller): Promise<void> {
  using handover = caller.openUndo();
  try {
    await drainHost(handover, {
      ...caller,
      outlastsCommand: false,
      untilFree: async () => caller.note("baton has undone the resume: this host is drained again."),
    });
  } catch (error) {
    caller.note(`warning: baton could not hand the addresses back: ${error instanceof Error ? error.message : error}`);
  }
}
