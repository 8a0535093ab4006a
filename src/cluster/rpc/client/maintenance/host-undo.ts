/** Has the leader undo a drain or a resume whose clients fail, and says what has come of that (SPEC V14, V51). */
import { type DrainUndo, failureIn } from "../../../../core/api/evacuation.ts";
import type { ClientEvidence, Reason } from "../../../../core/api/maintenance.ts";
import { CallFailed } from "../failover.ts";
import { isUnknownCall } from "../leader-calls.ts";
import type { CallContext } from "./calls.ts";
import { type StepToUndo, undoAtOlderLeader } from "./older-undo.ts";

export interface Harm {
  /** What the command reports. */
  readonly reason: Reason;
  /** The addresses whose clients fail. */
  readonly failing: readonly ClientEvidence[];
}

export interface UndoOutcome {
  /** Each address is at its earlier holder. */
  readonly isUndone: boolean;
  /** The reason of the harm, with what baton has done about it. */
  readonly reason: Reason;
}

/** The leader refuses the way back if that host can't serve the clients either. */
export async function undoMoves(context: CallContext, harm: Harm, step: StepToUndo): Promise<UndoOutcome> {
  const { reason } = harm;
  const name = step.request.resume ? "resume" : "drain";
  const obstacle = await moveBack(context, harm, step).catch(messageOf);
  const left = await stillFailing(context, harm).catch((error: unknown) => ({ text: messageOf(error), next: "" }));
  const failure = obstacle ?? left?.text;
  if (failure === undefined)
    return { isUndone: true, reason: { ...reason, text: `${reason.text}. baton has undone the ${name}` } };
  const text = `${reason.text}. baton could not undo the ${name}: ${failure}`;
  return { isUndone: false, reason: { ...reason, text, next: (left?.next ?? "") + reason.next } };
}

/** Returns why an address has not returned to its earlier holder. */
async function moveBack(context: CallContext, { failing }: Harm, step: StepToUndo): Promise<string | undefined> {
  const { calls, signal } = context;
  const request = { source: step.request.source, id: step.id, failing: failing.map(({ address }) => address) };
  let undo: DrainUndo;
  try {
    undo = await calls.undoDrain(request, { signal });
  } catch (error) {
    if (!isUnknownCall(error)) throw error;
    return failureIn(await undoAtOlderLeader(context, step));
  }
  const moved = await step.untilMoved(undo.evacuation.id);
  const targets = [...new Set(moved.moves.map(({ target }) => target))].join(" and ");
  const detour = targets === "" ? undo.obstacle : `${undo.obstacle}. It has moved the addresses to ${targets} instead`;
  return failureIn(moved) ?? (undo.obstacle === undefined ? undefined : detour);
}

/** An address that is still at the host where its clients fail, and the start of a remedy that names a host which could take it. */
async function stillFailing(
  { calls, signal }: CallContext,
  { failing }: Harm,
): Promise<{ readonly text: string; readonly next: string } | undefined> {
  const [addresses, instances] = await Promise.all([
    calls.listAddresses({}, { signal }),
    calls.listInstances({ signal }),
  ]);
  const holders = new Map<string, string>(addresses.map(({ address, instance }) => [address, instance]));
  const left = failing.find(({ address, target }) => holders.get(address) === target);
  if (left === undefined) return undefined;
  const other = instances.find(
    ({ name, connected, cordoned }) => connected && !cordoned && !failing.some(({ target }) => target === name),
  );
  return {
    text: `${left.address} is still at ${left.target}`,
    next: other === undefined ? "" : `run  baton remap ${left.address} --to ${other.name}  or `,
  };
}

function messageOf(error: unknown): string {
  if (error instanceof CallFailed) return error.message;
  throw error;
}
