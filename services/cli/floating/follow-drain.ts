/** Waits until this host is free of some floating addresses, cuts as the options say, and reports. */

import type { ClientEvidence, IgnorableCause, Verdict } from "../../../src/core/api/maintenance.ts";
import { counted } from "../../../src/core/api/units.ts";
import { DrainNews, lateAdvice } from "../../../src/core/maintenance/drain-news.ts";
import { otherServersNotice } from "../../../src/core/maintenance/notices.ts";
import { returnMaxMs } from "../../../src/core/maintenance/returning-clients.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { Drain } from "../../../src/floating/drain/drain.ts";
import { DrainStatusWatch } from "../../../src/floating/drain/drain-status.ts";
import { type Progress, usesOfHost } from "../../../src/floating/drain/progress.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import { thisHost } from "../../../src/floating/handover/client-facts.ts";
import type { PairFacts } from "../../../src/floating/handover/steps.ts";
import { HistoryFile } from "../../../src/floating/history/history-file.ts";
import { recentLosses, recentStallWarnings } from "../../../src/floating/letting-go/loss-log.ts";
import { findOwnConnections } from "../../../src/floating/own-connections.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { type PortCounts, totalOf } from "../../../src/floating/ports/forecast.ts";
import { findOtherServers } from "../../../src/host/connections/other-servers.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { KernelError } from "../../../src/host/kernel/kernel-error.ts";
import { Story } from "../drain/story.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { clientsJson } from "../render/clients.ts";
import { moveJson, moveReports } from "../render/moves.ts";
import type { Shell } from "../shell.ts";
import type { Alongside } from "./alongside.ts";
import { type DrainOptions, waitsPastDeadline } from "./drain-options.ts";
import { notKeptLines } from "./drain-preview.ts";
import { progressPrinter } from "./drain-view.ts";
import type { FloatingOptions, HostConfig } from "./host-config.ts";

const pollMs = { waiting: 500, cutting: 100 } as const;
/** The report includes a drain that has ended this long before the wait began. */
const reportedMs = 60_000;
/** A short deadline may pass before the move. The clients' evidence then gets this much more time. */
const evidenceMs = 15_000;

const overdue: Trouble = {
  found: "the deadline has passed, and the command goes on waiting",
  next: lateAdvice,
};

const superseded: Trouble = {
  found: "a newer command has repeated the drain, so this one resets no connection",
  next: "see the newer command's deadline",
};

interface FollowOptions extends DrainOptions, FloatingOptions {
  readonly notKept?: PortCounts;
  readonly alongside?: Alongside | undefined;
  readonly atShutdown?: true;
  readonly ignore?: readonly IgnorableCause[] | undefined;
  /** A newer command's options count, so this one cuts nothing. */
  isSuperseded?(): boolean;
}

type Watch = () => Promise<PairFacts>;

/**
 * @param watch returns further facts before each look, and may throw to end the wait
 * @throws CommandFailed if the host is not free at the deadline
 */
export async function followDrain(
  shell: Shell,
  config: HostConfig,
  addresses: readonly FloatingAddress[],
  options: FollowOptions,
  watch?: Watch,
): Promise<void> {
  const { terminal, clock, signal } = shell;
  const sinceMs = clock.nowMs() - reportedMs;
  const history = new HistoryFile(config, (message) => terminal.note(`warning: ${message}`));
  for (const { found, next } of config.isInCluster ? findOwnConnections(addresses) : [])
    terminal.note(`warning: ${found}\nnext: ${next}`);
  using drain = new Drain(shell, addresses, history, new CountReader(config, clock));
  using statuses = new DrainStatusWatch(config, addresses, clock);
  const news = new DrainNews(thisHost, options);
  let notices: readonly string[];
  let clients: readonly ClientEvidence[];
  try {
    ({ notices, clients = [] } = await untilFree(
      shell,
      { drain, statuses, news },
      options,
      () => recentStallWarnings(config, addresses),
      watch,
    ));
    await drain.untilEndsAreNoted();
    if (options.alongside !== undefined) {
      clients = [...clients, ...(await options.alongside.untilFree())];
      // An address may have come back meanwhile.
      await watch?.();
    }
  } finally {
    for (const { found, next } of recentLosses(config, addresses)) terminal.note(`warning: ${found}\nnext: ${next}`);
  }
  while (!history.note([])) await clock.sleep(pollMs.cutting, signal);
  // A cluster's agent finds them itself. A command that only waits does not say that the host may go off.
  if (watch !== undefined && options.alongside === undefined && !options.atShutdown)
    notices = [...notices, ...(await findOtherServersNotice(shell, config))];
  const { cut, unanswered } = drain;
  const letGo = recentLosses(config, addresses);
  const all = history.moves();
  if (unanswered > 0)
    terminal.note(`warning: ${counted(unanswered, "connection")} got no reset, because the ends did not answer`);
  const moves = addresses
    .flatMap(({ address }) => all.findLast((move) => move.address === address) ?? [])
    .filter(({ endedAtMs = 0 }) => endedAtMs >= sinceMs);
  const ofCut = cut === 0 ? "" : `: ${counted(cut, "connection")} ${cut === 1 ? "was" : "were"} cut`;
  const { notKept } = options;
  if (options.json)
    terminal.json({
      free: true,
      cut,
      ...(notKept && { notKept: totalOf(notKept) }),
      ...(letGo.length > 0 && { letGo }),
      ...(notices.length > 0 && { notices }),
      moves: moves.map(moveJson),
      ...clientsJson(clients),
    });
  else
    new Story(shell, options).say([
      ...news.untold(notices),
      ...moveReports(moves),
      ...(notKept ? notKeptLines(notKept) : []),
      `This host is free${ofCut}.`,
    ]);
}

async function findOtherServersNotice({ signal }: Shell, { served }: HostConfig): Promise<string[]> {
  try {
    const otherServers = await findOtherServers(({ local }) => entryOf(local, served) !== undefined, signal);
    return otherServersNotice({ host: thisHost, drainStatus: { otherServers } });
  } catch (error) {
    if (!(error instanceof KernelError)) throw error;
    return [`baton can't tell whether other clients use the own addresses of this host: ${error.message}`];
  }
}

async function untilFree(
  shell: Shell,
  { drain, statuses, news }: { readonly drain: Drain; readonly statuses: DrainStatusWatch; readonly news: DrainNews },
  options: FollowOptions,
  stallWarnings: () => readonly Trouble[],
  watch?: Watch,
): Promise<Verdict> {
  const { clock, signal } = shell;
  const { deadline = Number.POSITIVE_INFINITY, cutOver = 0, closeIdle } = options;
  const deadlineMs = clock.monotonicMs() + deadline;
  using story = new Story(shell, options);
  const show = progressPrinter(shell, story, options);
  const told = new Set<string>();
  let hasCutAll = false;
  for (;;) {
    const facts = await watch?.();
    const mayCut = !options.isSuperseded?.();
    const isOverdue = waitsPastDeadline(options) && clock.monotonicMs() >= deadlineMs;
    const warnings = [...stallWarnings(), ...(isOverdue ? [overdue] : []), ...(mayCut ? [] : [superseded])];
    for (const { found, next } of warnings.filter((doubt) => !told.has(doubt.found))) {
      told.add(found);
      story.note(`warning: ${found}\nnext: ${next}`);
    }
    // A UDP flow is listed again after its cut if its server still sends.
    const progress = hasCutAll ? undefined : drain.look();
    const uses = usesOfHost(thisHost, progress?.busy ?? []);
    const drainStatus = statuses.look(progress, facts?.clients);
    story.say(news.linesOf(drainStatus));
    const leftMs = waitsPastDeadline(options) ? Number.POSITIVE_INFINITY : deadlineMs - clock.monotonicMs();
    // The wait for clients to return ends at a deadline that cuts nothing, and the drain then succeeds.
    const awaitsReturn = facts !== undefined && !options.atShutdown && (leftMs > 0 || options.onDeadline === "cut");
    const closings = awaitsReturn && uses.length === 0 ? statuses.closings(drain.moves()) : [];
    const all = { ...facts, host: thisHost, uses, drainStatus, closings };
    const verdict = mayBeSwitchedOff(all, options.ignore);
    const [reason] = verdict.reasons;
    if (reason === undefined) {
      story.endWait();
      return verdict;
    }
    if (progress === undefined || uses.length === 0) {
      const patienceMs = evidenceMs + (closings.length > 0 ? returnMaxMs : 0);
      if (leftMs + cutOver + patienceMs <= 0) throw late(`, and ${reason.text}`, reason.next);
      story.waitBecause(reason.text);
      await clock.sleep(pollMs.cutting, signal);
      continue;
    }
    show(progress, leftMs);
    if (leftMs <= 0 && !mayCut) throw late("", superseded.next);
    // A shutdown ends the connections anyway, so they get their resets even if that does not free the host.
    if (leftMs <= 0 && !options.atShutdown) expectCutToFree(progress, options);
    const orders = { closeIdleMs: closeIdle, overMs: leftMs > 0 ? undefined : Math.max(0, leftMs + cutOver) };
    if (mayCut && (closeIdle !== undefined || leftMs <= 0) && !(await drain.reset(orders)))
      throw new CommandFailed(exitCodes.failed, "this kernel can't reset connections", "stop the application instead");
    hasCutAll = leftMs + cutOver <= 0;
    if (hasCutAll) expectCutToFree(progress, options);
    else await clock.sleep(leftMs > 0 ? Math.min(pollMs.waiting, leftMs) : pollMs.cutting, signal);
  }
}

function late(more: string, next: string): CommandFailed {
  return new CommandFailed(exitCodes.failed, `the deadline has passed${more}`, next);
}

/** Throws unless a cut is allowed and would free the host. */
function expectCutToFree({ busy }: Progress, { onDeadline }: DrainOptions): void {
  const held = busy.find(({ holdsHere }) => holdsHere);
  if (held !== undefined) throw late(`, and this host still holds ${held.address}`, "move the address first");
  const stray = busy.find(({ stillAddressed }) => stillAddressed);
  if (stray !== undefined)
    throw late(
      `, and a neighbour still sends packets for ${stray.address} to this host`,
      "let the holder announce the address again",
    );
  if (onDeadline !== "cut") throw late("", lateAdvice);
}
