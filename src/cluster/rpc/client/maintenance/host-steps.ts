/** The steps that a drain and a resume share. They wait and act; src/core/maintenance decides. */
import type { DrainStatus } from "../../../../core/api/drain.ts";
import type { ErrorCode } from "../../../../core/api/error.ts";
import {
  type DrainRequest,
  type Evacuation,
  type EvacuationPlan,
  isOpen,
  movesIn,
} from "../../../../core/api/evacuation.ts";
import type { RemapGoal } from "../../../../core/api/goal.ts";
import type { Reason, ResumeHostRequest, Verdict } from "../../../../core/api/maintenance.ts";
import type { InstanceView } from "../../../../core/api/views.ts";
import type { HostFacts } from "../../../../core/maintenance/facts.ts";
import { isInService, mayBeSwitchedOff, reasonTo } from "../../../../core/maintenance/verdict.ts";
import { factsOfInstance } from "../../../../core/status/instance-facts.ts";
import type { Clock } from "../../../../runtime/clock.ts";
import { CallFailed } from "../failover.ts";
import { markInDoubt } from "../in-doubt.ts";
import { type Bounds, callFailed, type HostCalls, readLists } from "./calls.ts";

export interface HostContext extends Bounds {
  readonly calls: HostCalls;
  readonly clock: Clock;
  /** The caller runs on the host, and drains its floating addresses itself. */
  readonly isInPair?: boolean;
  /** Learns of each new reason to wait. */
  readonly onWaiting?: (text: string) => void;
  /** Learns regularly what the draining host says. */
  readonly onStatus?: (status: DrainStatus | undefined) => void;
  /** Shows the remaps of an evacuation until they have reached the goal. */
  readonly show?: (id: string, goal: RemapGoal, signal: AbortSignal) => Promise<void>;
}

export interface HostPlan {
  readonly plan: EvacuationPlan;
  readonly facts: HostFacts;
  readonly verdict: Verdict;
}

export interface Patience {
  /** Monotonic milliseconds. */
  readonly endMs: number;
  /** Whether to ask again after this refusal. */
  waitsFor(refusal: CallFailed): boolean;
}

/** However short the deadline is, the leader has this long for the plan and the move. */
export const moveMinMs = 10_000;
const pollMs = 500;
/** One timer can't wait for the longest deadline. */
const deadlinePollMs = 100;

export class HostSteps {
  readonly #context: HostContext;
  readonly #request: ResumeHostRequest;
  readonly #moves: DrainRequest;
  readonly #question: typeof isInService;
  /** A user had cordoned the instance before its drain. */
  #wasCordoned = false;
  #evacuation: Evacuation | undefined;
  /** The leader has accepted an evacuation. It may have been undone since. */
  #hasChanged = false;
  #shown = "";

  /** `moves`: what the request of the evacuation has besides the options of both steps. */
  constructor(context: HostContext, request: ResumeHostRequest, moves: Omit<DrainRequest, "source">) {
    const { instance, ignorePorts = [], checks, skipChecks, skipSegmentProof } = request;
    const skips = { ...(skipChecks && { skipChecks }), ...(skipSegmentProof && { skipSegmentProof }) };
    this.#moves = {
      ...moves,
      source: instance,
      ignorePorts,
      policy: { ...moves.policy, ...skips, ...(checks && { checks }) },
    };
    this.#question = moves.resume ? isInService : mayBeSwitchedOff;
    this.#context = context;
    this.#request = request;
  }

  /** An evacuation has started, and has not been undone. */
  get hasStarted(): boolean {
    return this.#evacuation !== undefined;
  }

  /** Ends the calls and waits that use it at this monotonic time, or when it is disposed. */
  limit(endMs: number, late?: CallFailed): Bounds & Disposable {
    const { clock, signal } = this.#context;
    const end = new AbortController();
    const poll = (): void => (clock.monotonicMs() >= endMs ? end.abort(late) : undefined);
    const timer = Number.isFinite(endMs) ? clock.every(deadlinePollMs, poll) : undefined;
    const dispose = (): void => {
      timer?.[Symbol.dispose]();
      end.abort();
    };
    return { signal: AbortSignal.any([signal, end.signal]), [Symbol.dispose]: dispose };
  }

  /** Changes nothing. Throws the last refusal of the leader or of the verdict. */
  async plan({ endMs, waitsFor }: Patience, bounds: Bounds): Promise<HostPlan> {
    const { calls, clock } = this.#context;
    for (; ; await clock.sleep(pollMs, bounds.signal)) {
      try {
        const plan = await calls.planDrain(this.#moves, bounds);
        const { instance, facts, verdict } = await this.judge(bounds);
        const refusal = reasonTo("refuse", verdict);
        if (refusal !== undefined) throw failureOf("INSTANCE_DOWN", refusal);
        this.#wasCordoned = instance.cordoned === true && !instance.drained;
        return { plan, facts, verdict };
      } catch (error) {
        if (!(error instanceof CallFailed && clock.monotonicMs() < endMs && waitsFor(error))) throw error;
      }
    }
  }

  async judge(bounds: Bounds): Promise<Omit<HostPlan, "plan"> & { readonly instance: InstanceView }> {
    const { calls, isInPair } = this.#context;
    const lists = await readLists(calls, bounds);
    const instance = this.#ownOf(lists.instances);
    // The host itself knows better than the leader whether its floating addresses are in use.
    const floating = isInPair ? [] : (lists.floating ?? []);
    const remoteFloating = floating.find(({ hosts }) => hosts.some((one) => one.instance === instance.name))?.address;
    const facts = { ...factsOfInstance(instance, { ...lists, floating }), remoteFloating };
    return { instance, facts, verdict: this.#question(facts, this.#request.ignore) };
  }

  async start(bounds: Bounds, idempotencyKey?: string): Promise<Evacuation> {
    const request = { ...this.#moves, ...(idempotencyKey && { idempotencyKey }) };
    this.#evacuation = await this.#context.calls.drain(request, bounds);
    this.#hasChanged = true;
    return this.#evacuation;
  }

  /** Runs steps that call {@link start}. Once the leader has accepted that, each of their errors is in doubt. */
  async changing<T>(steps: () => Promise<T>): Promise<T> {
    try {
      return await steps();
    } catch (error) {
      throw this.#hasChanged ? markInDoubt(error) : error;
    }
  }

  /** Returns when each remap has reached the goal or has failed. Undoes the moves and throws if clients fail meanwhile. */
  async follow(goal: RemapGoal, bounds: Bounds): Promise<Evacuation> {
    const id = this.#evacuation?.id ?? "";
    const over = new AbortController();
    const signal = AbortSignal.any([bounds.signal, over.signal]);
    const followed = Promise.all([this.#reach(id, goal, { signal }), this.#context.show?.(id, goal, signal)]);
    const first = await Promise.race([followed, this.#untilHarm({ signal })]).finally(() => over.abort());
    return Array.isArray(first) ? first[0] : await this.#undo(first);
  }

  /** Undoes the moves and throws if clients fail. */
  async expectNoHarm(bounds: Bounds): Promise<void> {
    const harm = this.#harmAt(await this.instance(bounds));
    if (harm !== undefined) await this.#undo(harm);
  }

  /** Returns when the verdict has no reason left. Throws a reason that has stayed the same for its `patienceMs`. */
  async conclude(patienceMs: (reason: Reason) => number, bounds: Bounds): Promise<Verdict> {
    const { clock } = this.#context;
    let last = { text: "", cause: "", sinceMs: 0 };
    let told = "";
    for (; ; await clock.sleep(pollMs, bounds.signal)) {
      const { verdict } = await this.judge(bounds);
      const [reason] = verdict.reasons;
      if (reason === undefined) return verdict;
      if (reason.action === "undo") await this.#undo(reason);
      // A reason that ends within one round is not worth a line.
      if (reason.cause === last.cause && told !== reason.cause) {
        this.tellWaiting(reason.text);
        told = reason.cause;
      }
      if (reason.text !== last.text) last = { ...reason, sinceMs: clock.monotonicMs() };
      if (clock.monotonicMs() - last.sinceMs >= patienceMs(reason)) throw failureOf("NODE_FAILED", reason);
    }
  }

  tellWaiting(text: string): void {
    if (text !== this.#shown) this.#context.onWaiting?.(text);
    this.#shown = text;
  }

  async instance(bounds: Bounds): Promise<InstanceView> {
    return this.#ownOf(await this.#context.calls.listInstances(bounds));
  }

  #ownOf(instances: readonly InstanceView[]): InstanceView {
    const found = instances.find(({ name }) => name === this.#request.instance);
    if (found !== undefined) return found;
    throw callFailed({ code: "UNKNOWN_INSTANCE", message: `there is no instance ${this.#request.instance}` });
  }

  /** If no address has moved, the leader has restored the cordon when this returns. */
  async #reach(id: string, goal: RemapGoal, bounds: Bounds): Promise<Evacuation> {
    for await (const evacuation of this.#context.calls.watchEvacuation(id, bounds))
      if (!isOpen(evacuation) || evacuation.phase === goal) return evacuation;
    bounds.signal.throwIfAborted();
    throw new Error(`the coordinator ended the watch of evacuation ${id} too early`);
  }

  #harmAt({ name, movedClients }: InstanceView): Reason | undefined {
    return reasonTo("undo", this.#question({ host: name, clients: movedClients }, this.#request.ignore));
  }

  async #untilHarm(bounds: Bounds): Promise<Reason> {
    for (;;) {
      await this.#context.clock.sleep(pollMs, bounds.signal);
      const instance = await this.instance(bounds);
      this.#context.onStatus?.(instance.drainStatus);
      const harm = this.#harmAt(instance);
      if (harm !== undefined) return harm;
    }
  }

  /** The leader refuses the way back if that host can't serve the clients either. The deadline does not end this step. */
  async #undo(harm: Reason): Promise<never> {
    const { calls, signal } = this.#context;
    const { source, resume = false, ignorePorts = [], policy: { skipSegmentProof } = {} } = this.#moves;
    const id = this.#evacuation?.id ?? "";
    const back = { source, resume: !resume, ignorePorts, policy: { ...(skipSegmentProof && { skipSegmentProof }) } };
    let obstacle: string | undefined;
    try {
      // The leader refuses the stop if all remaps have started, and to an agent.
      await calls.stopEvacuation(id, { signal }).catch(() => undefined);
      await this.#untilNoneSwitches(id);
      obstacle = failureIn(await this.#reach((await calls.drain(back, { signal })).id, "draining", { signal }));
      if (this.#wasCordoned) await calls.cordonInstance(source, true, { signal });
    } catch (error) {
      if (!(error instanceof CallFailed)) throw error;
      obstacle = error.message;
    }
    if (obstacle === undefined) this.#evacuation = undefined;
    const step = resume ? "resume" : "drain";
    const outcome = obstacle === undefined ? `has undone the ${step}` : `could not undo the ${step}: ${obstacle}`;
    throw failureOf("NODE_FAILED", { ...harm, text: `${harm.text}. baton ${outcome}` });
  }

  /** The remaps of a stopped evacuation continue, and its watch does not follow them. */
  async #untilNoneSwitches(id: string): Promise<void> {
    const { clock, signal } = this.#context;
    while (movesIn("switching", await this.#reach(id, "draining", { signal })).length > 0)
      await clock.sleep(pollMs, signal);
  }
}

/** Why an address has not moved. */
export function failureIn(evacuation: Evacuation): string | undefined {
  const [failed] = movesIn("failed", evacuation);
  return failed === undefined ? evacuation.stopReason : (failed.error?.message ?? `remap ${failed.remap} was aborted`);
}

export function failureOf(code: ErrorCode, { cause, text, next }: Omit<Reason, "action">): CallFailed {
  return callFailed({ code, cause, message: text, details: { next } });
}
