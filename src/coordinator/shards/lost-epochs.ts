/**
 * Stores an epoch again that trackers know and the store has lost. Trackers ignore all lower numbers, and in a secure
 * cluster they can't store it themselves.
 */
import { newestLayouts } from "../../core/flow/layout.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import type { PeerReport } from "../../core/placement/peers.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface LostEpochsOptions {
  readonly epochs: EpochLog;
  /** Reports of all known trackers that answer. */
  readonly reports: (signal: AbortSignal) => Promise<readonly Pick<PeerReport, "name" | "endpoint" | "epoch">[]>;
  readonly assignmentAt: (endpoint: string, signal: AbortSignal) => Promise<Assignment>;
  /** Endpoints of the trackers that run on hosts of their own. Only these may say who holds the shards. */
  readonly dedicated: () => readonly string[];
  readonly clock: Clock;
  readonly log: Logger;
}

/** The pause between two looks doubles from the first value to the second. */
const [pauseMinMs, pauseMaxMs] = [1_000, 30_000];
/** A number that is further ahead is invalid. */
const epochsAheadMax = 1_000_000n;
const storeMaxMs = 5_000;

/** Resolves when the signal aborts. */
export async function adoptLostEpochs(options: LostEpochsOptions, signal: AbortSignal): Promise<void> {
  const { clock, log } = options;
  for (let pauseMs = pauseMinMs; !signal.aborted; pauseMs = Math.min(pauseMaxMs, 2 * pauseMs)) {
    try {
      await clock.sleep(pauseMs, signal);
      await look(options, signal);
    } catch (error) {
      if (!signal.aborted) log.warn({ error }, "could not compare the trackers' epoch with the store; trying again");
    }
  }
}

async function look(options: LostEpochsOptions, signal: AbortSignal): Promise<void> {
  const { epochs, reports, assignmentAt, dedicated, clock, log } = options;
  const isAhead = ({ epoch }: { readonly epoch: bigint }): boolean => {
    const stored = epochs.current?.epoch;
    return stored !== undefined && epoch > stored && epoch <= stored + epochsAheadMax;
  };
  const isDedicated = ({ endpoint }: { readonly endpoint: string }): boolean => dedicated().includes(endpoint);
  const ahead = (await reports(signal)).filter(isAhead);
  const [newest] = ahead.sort((a, b) => Number(b.epoch - a.epoch) || Number(isDedicated(b)) - Number(isDedicated(a)));
  if (newest === undefined) return;
  const told = await assignmentAt(newest.endpoint, signal);
  // The watch of this coordinator may only be a little late.
  await clock.sleep(pauseMinMs, signal);
  const stored = epochs.current;
  if (stored === undefined || !isAhead(told)) return;
  const layouts = newestLayouts(stored.layouts ?? new Map(), told.layouts ?? new Map());
  const next = isDedicated(newest) ? { ...told, layouts } : { ...stored, epoch: told.epoch + 1n, layouts };
  if ((await epochs.create(next, clock.timeout(storeMaxMs, signal))) === "created")
    log.warn({ epoch: String(told.epoch), tracker: newest.name }, "the store had lost epochs; adopted a tracker's");
}
