/**
 * The phase machine of a remap: `step` takes a state, an event and a context, and returns the next state and the
 * effects that the coordinator must carry out.
 *
 * Nothing here reads a clock, a socket or a random number. {@link transitions} must have an entry for every pair of
 * phase and event, or this file does not compile. A state that is returned with effect `store` takes effect only when
 * it is stored. Then event `committed` follows, and after it `observed`.
 */

import type { RemapPhase } from "../api/remap.ts";
import { abortByOperator, noteBarrier, observeAborting, observeArming, observePreparing } from "./before-flip.ts";
import { cutDraining, cutSome } from "./cuts.ts";
import { moveDeadline } from "./deadline.ts";
import { noteCount, observeDraining, releaseDraining } from "./draining.ts";
import { observeFinalizing } from "./finalizing.ts";
import type { RemapState } from "./record.ts";
import { orderShare } from "./share.ts";
import { commitSwitching, observeSwitching } from "./switching.ts";
import { limitTableWait } from "./table-waits.ts";
import {
  amend,
  type Context,
  type EventOf,
  type RemapEvent,
  refused,
  type Step,
  stay,
  type Transition,
} from "./transition.ts";

type Table = {
  readonly [P in RemapPhase]: { readonly [K in RemapEvent["kind"]]: Transition<P, K> };
};

const ignore = (state: RemapState): Step => stay(state);

const wrongPhase =
  (hint: string) =>
  (state: RemapState, event: RemapEvent): Step =>
    refused(
      state,
      "WRONG_PHASE",
      `${event.kind} is not possible while the remap is ${state.record.phase.kind}: ${hint}`,
    );

const onlyDraining = wrongPhase("it works only while the remap is draining");
const hasEnded = wrongPhase("it has ended");

const remapBack = (state: RemapState, event: EventOf<"abort">): Step =>
  stay(state, [{ kind: "remap-back", by: event.by }]);

const noteOwned = (state: RemapState): Step => stay(amend(state, { ownershipPublished: true }));

const noteDriver = (state: RemapState, { report }: EventOf<"driven">): Step => stay(amend(state, { driver: report }));

const beforeFlip = {
  committed: ignore,
  barrier: noteBarrier,
  counted: ignore,
  owned: ignore,
  driven: ignore,
  abort: abortByOperator,
  cut: onlyDraining,
  release: onlyDraining,
  deadline: onlyDraining,
  share: onlyDraining,
  "cut-some": onlyDraining,
};

const ended = {
  observed: ignore,
  committed: ignore,
  barrier: ignore,
  counted: ignore,
  owned: ignore,
  driven: ignore,
  abort: hasEnded,
  cut: hasEnded,
  release: hasEnded,
  deadline: hasEnded,
  share: hasEnded,
  "cut-some": hasEnded,
};

export const transitions: Table = {
  preparing: { ...beforeFlip, observed: observePreparing },
  arming: { ...beforeFlip, observed: observeArming },
  switching: {
    observed: observeSwitching,
    committed: commitSwitching,
    barrier: noteBarrier,
    counted: ignore,
    owned: ignore,
    driven: noteDriver,
    abort: remapBack,
    cut: onlyDraining,
    release: onlyDraining,
    deadline: onlyDraining,
    share: onlyDraining,
    "cut-some": onlyDraining,
  },
  draining: {
    observed: observeDraining,
    committed: ignore,
    barrier: ignore,
    counted: noteCount,
    owned: ignore,
    driven: ignore,
    abort: remapBack,
    cut: cutDraining,
    release: releaseDraining,
    deadline: moveDeadline,
    share: orderShare,
    "cut-some": cutSome,
  },
  finalizing: {
    observed: observeFinalizing,
    committed: ignore,
    barrier: ignore,
    counted: ignore,
    owned: noteOwned,
    driven: ignore,
    abort: remapBack,
    cut: onlyDraining,
    release: onlyDraining,
    deadline: onlyDraining,
    share: onlyDraining,
    "cut-some": onlyDraining,
  },
  completed: ended,
  aborting: { ...beforeFlip, observed: observeAborting, barrier: ignore, abort: ignore },
  aborted: ended,
};

export function step(state: RemapState, event: RemapEvent, context: Context): Step {
  // The table has an entry for every phase and event, but the compiler can't derive that the entry fits these two
  // values.
  const transition = transitions[state.record.phase.kind][event.kind] as unknown as (
    state: RemapState,
    event: RemapEvent,
    context: Context,
  ) => Step;
  const result = transition(state, event, context);
  return event.kind === "observed" ? limitTableWait(result, context) : result;
}
