/** Says what a change of the control hosts does or waits for. Pure. */
import { type ControlPlan, moveRetryMs, releasedHost, wantedMove } from "./plan.ts";

export interface ChangeFacts {
  /** This host restores the saved store. */
  readonly isRestoring: boolean;
  /** Why the last step of this host has failed. */
  readonly waitingFor: string | undefined;
}

/** Undefined: the hosts are as the plan wants them. */
export function changeText(plan: ControlPlan, { isRestoring, waitingFor }: ChangeFacts): string | undefined {
  const step = stepOf(plan, isRestoring);
  return step === undefined || waitingFor === undefined ? step : `${step}: ${waitingFor}`;
}

function stepOf(plan: ControlPlan, isRestoring: boolean): string | undefined {
  const { store, move, fault } = plan;
  const place = (host: string | undefined): string => host ?? "the cluster of all control hosts";
  if (isRestoring) return `the store moves to ${place(store.host)}`;
  if (move !== undefined) return `the store moves to ${place(move.to.host)}`;
  const released = releasedHost(plan);
  if (released !== undefined) return `the others remove ${released.name}`;
  const wanted = wantedMove(plan);
  if (wanted === undefined) return undefined;
  if (fault === undefined) return `${wanted.by} prepares to move the store to ${place(wanted.to.host)}`;
  const again = new Date(fault.atMs + moveRetryMs(plan)).toISOString().slice(11, 19);
  return `the store has not moved to ${place(wanted.to.host)} (${fault.text}); ${wanted.by} tries again at ${again} UTC, or at once after  baton nodes retry`;
}
