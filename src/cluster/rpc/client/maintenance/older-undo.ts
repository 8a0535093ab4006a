/**
 * Undoes a drain or a resume at a leader of version 0.7.0 or older, which lacks UndoDrain. The client sends the opposite
 * request and guesses the earlier cordon, so the result may differ from the earlier state.
 */
import { type DrainRequest, type Evacuation, movesIn, skipsIn } from "../../../../core/api/evacuation.ts";
import type { CallContext } from "./calls.ts";

export interface StepToUndo {
  /** Id of the evacuation to undo. */
  readonly id: string;
  /** The request that has started it. */
  readonly request: DrainRequest;
  /** A user had cordoned the instance before its drain. */
  readonly wasCordoned: boolean;
  /** Returns when no remap of this evacuation waits or switches, or when it is stopped. */
  untilMoved(id: string): Promise<Evacuation>;
}

const pollMs = 500;

/** Returns the opposite evacuation once its addresses have moved or failed. Throws CallFailed. */
export async function undoAtOlderLeader(
  { calls, clock, signal }: CallContext,
  { id, request, wasCordoned, untilMoved }: StepToUndo,
): Promise<Evacuation> {
  const { source, resume = false, ignorePorts = [], policy = {} } = request;
  // The leader refuses the stop if all remaps have started, and to an agent.
  await calls.stopEvacuation(id, { signal }).catch(() => undefined);
  // The remaps of a stopped evacuation continue, and its watch does not follow them.
  while (movesIn("switching", await untilMoved(id)).length > 0) await clock.sleep(pollMs, signal);
  const opposite = await calls.drain({ source, resume: !resume, ignorePorts, policy: skipsIn(policy) }, { signal });
  const moved = await untilMoved(opposite.id);
  if (wasCordoned) await calls.cordonInstance(source, true, { signal });
  return moved;
}
