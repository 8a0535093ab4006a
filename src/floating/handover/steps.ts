/** The order of a drain's steps, and what is undone if one of them fails. The steps gather facts, and the verdict decides. */

import type { IgnorableCause } from "../../core/api/maintenance.ts";
import { baselineMaxMs } from "../../core/clients/baseline.ts";
import { isFailing } from "../../core/clients/judgement.ts";
import { briefWaitMs, type Placement, takeoverSentences } from "../../core/maintenance/drain-story.ts";
import type { HostFacts } from "../../core/maintenance/facts.ts";
import { subjectOf } from "../../core/maintenance/many-addresses.ts";
import { mayBeSwitchedOff, reasonTo } from "../../core/maintenance/verdict.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Trouble } from "../peer-paths.ts";
import { thisHost } from "./client-facts.ts";
import type { Handover } from "./handover.ts";
import { reclaim } from "./return.ts";

export type PairFacts = Omit<HostFacts, "host">;

/** The command that runs a drain or its dry run. */
export interface Caller {
  readonly ignore?: readonly IgnorableCause[] | undefined;
  /** Reports progress. */
  say(text: string): void;
  /** Reports a warning, or the host's state after a failure. */
  note(text: string): void;
  /** The error that ends the drain. `refused`: this drain has moved no address. */
  errorOf(outcome: "refused" | "failed", trouble: Trouble): Error;
}

export interface DrainCaller extends Caller {
  /** Undoes the drain if this process ends before it has disposed the result. */
  guard(): Disposable;
  /** The guard ends with the handover, so the host stays drained however this process ends afterwards. */
  readonly outlastsCommand: boolean;
  /** How long the move may still wait for quiet UDP clients and for a baseline. Absent: it does not wait. */
  watchLimitMs?(): number;
  /** Runs when the peers are ready, before this host gives up its addresses. */
  onReady?(): Promise<void> | undefined;
  /** Returns when this host is free. It calls `watch` regularly for further facts, and passes its errors on. */
  untilFree(watch: () => Promise<PairFacts>): Promise<void>;
}

const portsNamedMax = 6;

/** The reason that ends a drain, if these facts have one. */
export function findRefusal(facts: PairFacts, { ignore }: Pick<Caller, "ignore">): Trouble | undefined {
  const verdict = mayBeSwitchedOff({ host: thisHost, ...facts }, ignore);
  const reason = reasonTo("undo", verdict) ?? reasonTo("refuse", verdict);
  return reason && { found: reason.text, next: reason.next };
}

/** Asks the peers, and throws what forbids the move. A dry run is only this step. */
export async function expectReady(handover: Handover, caller: Caller): Promise<void> {
  const warn = (text: string): void => caller.note(`warning: ${text}`);
  const expect = (facts: PairFacts): void => {
    const refusal = findRefusal(facts, caller);
    if (refusal !== undefined) throw caller.errorOf("refused", refusal);
  };
  handover.announce(warn, await handover.watchPorts());
  caller.say("Asking the peers whether they are ready.");
  expect({ handover: await handover.untilReady(warn) });
  expect({ peersMover: await handover.untilPeersMoverRuns() });
  expect({ checks: await handover.checks.atPeers() });
  caller.say("The peers are ready.");
  for (const text of handover.checks.deferredTexts) caller.say(text);
}

/** Returns when the rules know the quiet UDP clients, and the peers are still ready. */
async function awaitQuietClients(handover: Handover, caller: DrainCaller): Promise<void> {
  const { ports, waitMs } = handover.findQuietClients();
  if (waitMs === 0) return;
  const named = ports.length > portsNamedMax ? `${ports.length} UDP ports` : ports.join(", ");
  const watchMs = Math.min(waitMs, caller.watchLimitMs?.() ?? 0);
  if (watchMs < waitMs)
    caller.note(`warning: the drain has too little time to watch ${named}, so quiet clients may change their server`);
  if (watchMs === 0) return;
  caller.say(`Watching ${named} for ${Math.ceil(watchMs / 1_000)} s to find quiet clients.`);
  const refusal = findRefusal({ handover: await handover.watchUdp(watchMs) }, caller);
  if (refusal !== undefined) throw caller.errorOf("refused", refusal);
  // A new request would take the drain back from the newer command.
  if (!handover.isSuperseded) await expectReady(handover, caller);
}

/** The caller has checked the obstacles (obstacles.ts). */
export async function drainHost(handover: Handover, caller: DrainCaller): Promise<void> {
  const held = handover.held();
  const warn = (text: string): void => caller.note(`warning: ${text}`);
  // Somebody may be working on a host that is drained already. Only a failed peer is a reason to undo that earlier drain.
  let staysDrained = handover.file.read()?.mover !== undefined;
  let harmsClients = false;
  /** The addresses whose clients this host has served, and a peer fails. An earlier command may have moved them. */
  let failing: readonly string[] = [];
  let hasFailedPeer = false;
  const expectPeers = (facts: PairFacts): void => {
    const refusal = findRefusal(facts, caller);
    hasFailedPeer = refusal !== undefined;
    staysDrained = !hasFailedPeer;
    if (refusal !== undefined) throw caller.errorOf("failed", refusal);
  };
  const expectServed = (facts: PairFacts): PairFacts => {
    harmsClients = findRefusal(facts, caller) !== undefined;
    failing = (facts.clients ?? []).flatMap(({ address, outcome }) => (isFailing(outcome) ? address : []));
    expectPeers(facts);
    return facts;
  };
  const awaiting = async <T>(what: string, step: Promise<T>): Promise<T> => {
    using _line = handover.clock.after(briefWaitMs, () => caller.say(`Waiting for ${what}.`));
    return await step;
  };
  using guard = staysDrained ? undefined : caller.guard();
  try {
    await expectReady(handover, caller);
    await awaitQuietClients(handover, caller);
    await handover.untilBaseline(Math.min(baselineMaxMs, caller.watchLimitMs?.() ?? 0), () =>
      caller.say("Waiting for this host to count its new connections, for comparison."),
    );
    // A peer's server may stop meanwhile.
    const later = findRefusal(
      { handover: await caller.onReady?.()?.then(() => handover.untilReady(() => undefined)) },
      caller,
    );
    if (later !== undefined) throw caller.errorOf("failed", later);
    expectPeers({ handover: await awaiting("a peer to take the addresses over", handover.giveUp(warn)) });
    for (const text of takeoverSentences(placementsOf(handover, held))) caller.say(text);
    expectServed({ handover: await awaiting("the peer's servers to bind the addresses", handover.confirm(warn)) });
    const checked = handover.checks.afterMove((address) => !handover.has(address), warn);
    expectServed({ checks: await awaiting("the peer to pass the checks", checked) });
    if (caller.outlastsCommand) guard?.[Symbol.dispose]();
    await caller.untilFree(async () => {
      if (handover.isSuperseded) guard?.[Symbol.dispose]();
      expectPeers({ handover: await handover.check() });
      return expectServed({ clients: handover.clients() });
    });
    handover.release();
  } catch (error) {
    // A mover that falls back leaves no address without a holder, so undoing the drain would only bring clients to the stopped server.
    staysDrained ||= (handover.mover.fallsBack || harmsClients) && (await handover.servers.unserved()) !== undefined;
    if (handover.isSuperseded && !hasFailedPeer) caller.note("A newer command has taken the drain over.");
    else if (staysDrained) caller.note(drainedText(handover));
    else caller.note(await undoDrain(handover, harmsClients ? failing : undefined));
    throw error;
  }
}

/** Where these addresses are. Leaves out those that no host is known to hold. */
export function placementsOf(handover: Handover, entries: readonly FloatingAddress[]): Placement[] {
  const here = new Set(handover.held().map(({ address }) => address));
  return entries.flatMap((entry) => {
    const { address } = entry;
    const target = here.has(address) ? thisHost : handover.holdersOf(entry).join(", ");
    return target === "" ? [] : { address, target };
  });
}

/**
 * Brings each address to the host that has last served its clients, and returns a sentence about the result.
 * @param failing the addresses whose clients fail at a peer. Undefined: the drain ends for another reason.
 */
async function undoDrain(handover: Handover, failing: readonly string[] | undefined): Promise<string> {
  const hasGivenUp = handover.file.read()?.mover !== undefined;
  const text = await takeBack(handover, "baton resume", failing);
  // A host that shuts down must not pull the addresses to itself.
  if (!hasGivenUp || handover.file.read() !== undefined || handover.isAtShutdown) return text;
  const { absent, isHeld } = await reclaim(handover, failing !== undefined);
  if (absent.length > 0)
    return `baton could not undo the drain: this host is not drained, but has not got ${subjectOf(absent)} back.
Check that its mover runs, or drain the peer.`;
  if (handover.given().length === 0) return "baton has undone the drain, which had moved no address.";
  const undone = "baton has undone the drain: this host holds its addresses again.";
  return isHeld
    ? `${undone}\nkeepalived prefers the peer, so baton keeps them here until a drain of this host succeeds, or the host reboots.`
    : undone;
}

function drainedText({ mover }: Handover): string {
  const takes = mover.fallsBack
    ? "takes an address only if no peer has it"
    : "takes no address, even if the peers fail";
  return `This host stays drained: it serves its open connections, and ${takes}.
To wait again: baton drain. To undo it: baton resume`;
}

/** Ends the drain, and leaves it to the mover where the addresses go. Returns a sentence about the host's state afterwards. */
export async function takeBack(
  handover: Handover,
  retry = "baton resume",
  claimed: readonly string[] = [],
): Promise<string> {
  const hasGivenUp = handover.file.read()?.mover !== undefined;
  try {
    await handover.undo(claimed);
    return hasGivenUp
      ? "baton has ended the drain: this host may hold its addresses again."
      : "This host is not drained.";
  } catch (error) {
    return `baton could not undo the drain, so an address may have no holder: ${error instanceof Error ? error.message : error}
Remove the cause, and run: ${retry}`;
  }
}
