/** Tells how the remaps of a cluster's drain or resume go. */
import { hasEnded, hasReached, type RemapGoal } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { largestGroups } from "../../../src/core/flow/flow-summary.ts";
import {
  type AddressWait,
  type DrainedAddress,
  type Placement,
  reportSentences,
} from "../../../src/core/maintenance/drain-story.ts";
import { namedMax } from "../../../src/core/maintenance/many-addresses.ts";
import type { Progress } from "../evacuation/follow.ts";
import { type EvacuationView, phaseLine } from "../evacuation/view.ts";
import { busyRows } from "../render/drain.ts";
import { deadlineLine, progressBar } from "../render/live.ts";
import { labelled } from "../render/remap.ts";
import type { Shell } from "../shell.ts";
import type { Story, WaitFigures } from "./story.ts";

const redrawMs = 200;

const hasFailed = ({ phase, returned }: Remap): boolean =>
  phase === "aborting" || phase === "aborted" || returned !== undefined;
const hasMoved = (remap: Remap): boolean => !hasFailed(remap) && hasReached(remap, "draining");

export class RemapStory implements EvacuationView {
  readonly #clock: Shell["clock"];
  readonly #story: Story;
  readonly #moves = new Map<Progress["move"], Progress>();
  readonly #warnings = new Set<string>();
  /** The addresses that have failed. */
  readonly #failures = new Set<string>();

  constructor({ clock }: Pick<Shell, "clock">, story: Story) {
    this.#clock = clock;
    this.#story = story;
  }

  get moves(): readonly Progress[] {
    return [...this.#moves.values()];
  }

  /** The addresses that have moved in the last watch. */
  get placements(): Placement[] {
    return [...new Map(this.#remaps().flatMap((remap) => (hasMoved(remap) ? [[remap.address, remap]] : []))).values()];
  }

  open(goal: RemapGoal): Disposable {
    this.#moves.clear();
    const timer = this.#clock.every(redrawMs, () => this.#tellWaits(goal));
    return {
      [Symbol.dispose]: () => {
        timer[Symbol.dispose]();
        if (this.moves.every((one) => isSettled(one, goal))) this.#story.endWait();
        this.#story[Symbol.dispose]();
      },
    };
  }

  show(progress: Progress): void {
    this.#moves.set(progress.move, progress);
    const { address, target } = progress.move;
    if (progress.kind === "refused") this.#tellFailure(address, `${address} → ${target}: refused, ${progress.message}`);
    if (progress.kind !== "moving") return;
    const { remap } = progress;
    for (const warning of remap.warnings ?? []) this.#warn(warning);
    if (hasEnded(remap) && hasFailed(remap)) this.#tellFailure(address, phaseLine(remap));
  }

  #warn(text: string): void {
    if (!this.#warnings.has(text)) this.#story.note(`warning: ${text}`);
    this.#warnings.add(text);
  }

  /** What became of the old connections in the last watch. */
  report(): string[] {
    const drained = this.#remaps().filter((remap) => remap.phase === "completed" && !hasFailed(remap));
    return reportSentences(drained.map(drainedOf), "baton remaps");
  }

  #remaps(): Remap[] {
    return this.moves.flatMap((one) => (one.kind === "moving" ? one.remap : []));
  }

  #tellFailure(address: string, line: string): void {
    if (this.#failures.has(address)) return;
    this.#failures.add(address);
    if (this.#failures.size <= namedMax) this.#story.say([line]);
    else if (this.#failures.size === namedMax + 1) this.#story.say(["More addresses have failed: see  baton remaps"]);
  }

  #tellWaits(goal: RemapGoal): void {
    const remaps = this.#remaps();
    const count = (kind: Progress["kind"]): number => this.moves.filter((one) => one.kind === kind).length;
    const counts = {
      all: this.#moves.size,
      moved: remaps.filter(hasMoved).length + count("gone"),
      drained: remaps.filter((remap) => hasMoved(remap) && hasEnded(remap)).length + count("gone"),
      failed: remaps.filter(hasFailed).length + count("refused"),
    };
    const open = remaps.filter((remap) => !hasReached(remap, goal) && !hasEnded(remap));
    const queued = this.moves.flatMap(({ kind, move }) => (kind === "waiting" ? { ...move, connections: 0 } : []));
    const draining = open.filter((remap) => remainingOf(remap) > 0);
    this.#story.wait({ counts, waits: [...open.map(waitOf), ...queued] }, figuresOf(draining, this.#clock.nowMs()));
  }
}

function isSettled(progress: Progress, goal: RemapGoal): boolean {
  if (progress.kind !== "moving") return progress.kind !== "waiting";
  return hasReached(progress.remap, goal) || hasEnded(progress.remap);
}

function remainingOf({ phase, flows, flowsUnknown }: Remap): number {
  return phase === "draining" && !flowsUnknown ? flows.remaining : 0;
}

function waitOf(remap: Remap): AddressWait {
  const {
    address,
    waitingFor: [first],
  } = remap;
  const connections = remainingOf(remap);
  // While connections are left, the remap's first wait is about them, unless they have stalled.
  const isNews = first !== undefined && (connections === 0 || remap.stall !== undefined);
  return { address, connections, awaited: isNews ? `${first.node} ${first.what}` : undefined };
}

function figuresOf(draining: readonly Remap[], nowMs: number): WaitFigures {
  const [first] = draining;
  if (first === undefined) return {};
  const groups = draining.flatMap(({ busy }) => busy ?? []);
  const busy = largestGroups({
    ports: groups.flatMap(({ ports }) => ports),
    networks: groups.flatMap(({ networks }) => networks),
  });
  const endOf = ({ estimate }: Remap): number => estimate?.endsAtMs ?? (estimate ? Number.MAX_SAFE_INTEGER : 0);
  const { estimate } = draining.reduce((latest, one) => (endOf(one) > endOf(latest) ? one : latest));
  const sum = (kind: "atSwitch" | "remaining"): number => draining.reduce((total, { flows }) => total + flows[kind], 0);
  return {
    details: busyRows({ busy, ...(estimate && { estimate }) }, nowMs).map((row) => labelled(...row)),
    live: [...progressBar({ atSwitch: sum("atSwitch"), remaining: sum("remaining") }), ...deadlineLine(first, nowMs)],
  };
}

function drainedOf({ address, target, flows, flowsUnknown, phaseAtMs }: Remap): DrainedAddress {
  const { draining = 0, finalizing = draining } = phaseAtMs;
  const survived = flowsUnknown ? undefined : flows.atSwitch;
  return { ...flows, address, target, survived, tookMs: Math.max(0, finalizing - draining) };
}
