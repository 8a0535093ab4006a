/** Carries out an evacuation: starts the remaps, a limited number at a time, and follows each of them. */
import { hasEnded, hasReached, type RemapGoal } from "../../../src/api/goal.ts";
import type { RemapPolicy } from "../../../src/api/policy.ts";
import type { Remap } from "../../../src/api/remap.ts";
import type { BatonClient } from "../../../src/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/rpc/client/failover.ts";
import type { Evacuation, Move } from "./plan.ts";

/** The state of one remap. `move` is the same object in all its states; an address can have several remaps. */
export type Progress =
  | { readonly kind: "waiting"; readonly move: Move }
  | { readonly kind: "moving"; readonly move: Move; readonly remap: Remap }
  /** The coordinators refused the remap. */
  | { readonly kind: "refused"; readonly move: Move; readonly message: string };

export interface EvacuationOptions extends Evacuation {
  readonly policy: Partial<RemapPolicy>;
  /** Maximum number of remaps that have not passed their switch. */
  readonly parallel: number;
  readonly goal: RemapGoal;
  /** The same prefix gives the same remaps if a request is repeated. */
  readonly idempotencyKey: string;
  readonly signal: AbortSignal;
  readonly onProgress: (progress: Progress) => void;
}

/** Resolves when every remap has reached the goal or has failed. Rejects with the abort reason. */
export async function evacuate(coordinators: BatonClient, options: EvacuationOptions): Promise<void> {
  const { moves, underWay, parallel, signal, onProgress } = options;
  const adopted = new Map<Move, Remap>(
    underWay.map((remap) => [{ address: remap.address, target: remap.target }, remap]),
  );
  for (const [move, remap] of adopted) onProgress({ kind: "moving", move, remap });
  const followed: Promise<void>[] = [];
  // Remaps that are under way come first, so that they count towards the limit until they have switched.
  const waiting = [...adopted.keys(), ...moves];
  const workers = Array.from({ length: Math.min(parallel, waiting.length) }, async () => {
    for (let move = waiting.shift(); move !== undefined; move = waiting.shift()) {
      signal.throwIfAborted();
      const remap = adopted.get(move) ?? (await begin(coordinators, move, options));
      if (remap === undefined) continue;
      const { promise: switched, resolve } = Promise.withResolvers<void>();
      const following = follow(coordinators, move, remap, options, resolve).finally(resolve);
      // A failure is thrown below. Until then it must not count as unhandled.
      following.catch(() => undefined);
      followed.push(following);
      await switched;
    }
  });
  await Promise.all(workers);
  await Promise.all(followed);
}

async function begin(coordinators: BatonClient, move: Move, options: EvacuationOptions): Promise<Remap | undefined> {
  const { policy, idempotencyKey, onProgress } = options;
  try {
    return await coordinators.createRemap({ ...move, policy, idempotencyKey: `${idempotencyKey}.${move.address}` });
  } catch (error) {
    if (!(error instanceof CallFailed) || error.unreachable || error.inDoubt) throw error;
    onProgress({ kind: "refused", move, message: `${error.code}: ${error.message}` });
    return undefined;
  }
}

async function follow(
  coordinators: BatonClient,
  move: Move,
  { id }: Remap,
  { goal, onProgress }: EvacuationOptions,
  onSwitched: () => void,
): Promise<void> {
  for await (const remap of coordinators.watchRemap(id)) {
    onProgress({ kind: "moving", move, remap });
    if (hasReached(remap, "draining")) onSwitched();
    if (hasEnded(remap) || hasReached(remap, goal)) return;
  }
}
