/** The order of a drain's steps, and what is undone if one of them fails. */
import type { Trouble } from "../peer-paths.ts";
import type { Handover } from "./handover.ts";

/** The command that runs a drain. */
export interface DrainCaller {
  /** Reports progress. */
  say(text: string): void;
  /** Reports a warning, or the host's state after a failure. */
  note(text: string): void;
  /** The error that ends the drain. `refused`: this drain has moved no address. */
  errorOf(outcome: "refused" | "failed", trouble: Trouble): Error;
  /** Undoes the drain if this process ends before it has disposed the result. */
  guard(): Disposable;
  /** The drain may end the operator's login, and sudo or systemd may then kill this process. */
  readonly endsOwnLogin: boolean;
  /** Runs when the peers are ready, before this host gives up its addresses. */
  onReady?(): Promise<void> | undefined;
  /** Returns when this host is free. It calls `watch` regularly, and passes its errors on. */
  untilFree(watch: () => Promise<void>): Promise<void>;
}

/** The caller has checked the obstacles (obstacles.ts). */
export async function drainHost(handover: Handover, caller: DrainCaller): Promise<void> {
  const held = handover.held();
  const warn = (text: string): void => caller.note(`warning: ${text}`);
  // Somebody may be working on a host that is drained already. Only a failed peer is a reason to undo that earlier drain.
  let staysDrained = handover.file.read()?.mover !== undefined;
  const expectPeers = (trouble: Trouble | undefined): void => {
    staysDrained = trouble === undefined;
    if (trouble !== undefined) throw caller.errorOf("failed", trouble);
  };
  using guard = staysDrained ? undefined : caller.guard();
  try {
    handover.announce(warn, await handover.watchPorts());
    caller.say("Asking the peers whether they are ready.");
    const objection = await handover.untilReady(warn);
    if (objection !== undefined) throw caller.errorOf("refused", objection);
    caller.say("The peers are ready. This host gives up its addresses.");
    // A peer's server may stop meanwhile.
    const later = await caller.onReady?.()?.then(() => handover.untilReady(() => undefined));
    if (later !== undefined) throw caller.errorOf("failed", later);
    expectPeers(await handover.giveUp(warn));
    for (const entry of held) caller.say(`${handover.holdersOf(entry).join(", ")} has taken ${entry.address} over.`);
    expectPeers(await handover.confirm(warn));
    if (caller.endsOwnLogin) guard?.[Symbol.dispose]();
    await caller.untilFree(async () => expectPeers(await handover.check()));
  } catch (error) {
    // Such a mover leaves no address without a holder, so undoing the drain would only bring clients to the stopped server.
    staysDrained ||= handover.mover.fallsBack && handover.stoppedPorts().length > 0;
    caller.note(staysDrained ? drainedText(handover) : await takeBack(handover));
    throw error;
  }
}

function drainedText({ mover }: Handover): string {
  const takes = mover.fallsBack
    ? "takes an address only if no peer has it"
    : "takes no address, even if the peers fail";
  return `This host stays drained: it serves its open connections, and ${takes}.
To wait again: baton drain. To undo it: baton resume`;
}

/** Returns a sentence about the host's state afterwards. */
export async function takeBack(handover: Handover, retry = "baton resume"): Promise<string> {
  const hasGivenUp = handover.file.read()?.mover !== undefined;
  try {
    await handover.undo();
    return hasGivenUp
      ? "baton has undone the drain: this host may hold its addresses again."
      : "This host is not drained.";
  } catch (error) {
    return `baton could not undo the drain, so an address may have no holder: ${error instanceof Error ? error.message : error}
Remove the cause, and run: ${retry}`;
  }
}
