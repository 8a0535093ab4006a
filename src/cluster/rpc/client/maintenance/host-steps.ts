/** The steps that a drain and a resume share. They wait and act; src/core/maintenance decides. */
import type { DrainStatus } from "../../../../core/api/drain.ts";
import type { ErrorCode } from "../../../../core/api/error.ts";
import {
  type DrainRequest,
  type Evacuation,
  type EvacuationPlan,
  isOpen,
  skipsIn,
} from "../../../../core/api/evacuation.ts";
import type { RemapGoal } from "../../../../core/api/goal.ts";
import type { ClientEvidence, Reason, ResumeHostRequest, Verdict } from "../../../../core/api/maintenance.ts";
import type { InstanceView } from "../../../../core/api/views.ts";
import type { HostFacts } from "../../../../core/maintenance/facts.ts";
import { isInService, mayBeSwitchedOff, reasonTo } from "../../../../core/maintenance/verdict.ts";
import { atOfflineHosts, factsOfInstance } from "../../../../core/status/instance-facts.ts";
import { CallFailed } from "../failover.ts";
import { markInDoubt } from "../in-doubt.ts";
import { type Bounds, type CallContext, callFailed, readLists } from "./calls.ts";
import { type Harm, undoMoves } from "./host-undo.ts";

export interface HostContext extends CallContext {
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
/** An agent that restarts connects again within this time. */
const offlineMaxMs = 30_000;
/** How long the waits go on while no coordinator answers, as when the only one restarts. */
const unreachableMaxMs = 60_000;
const pollMs = 500;
/** One timer can't wait for the longest deadline. */
const deadlinePollMs = 100;

export class HostSteps {
  readonly #context: HostContext;
  readonly #request: ResumeHostRequest;
  readonly #moves: DrainRequest;
  readonly #question: typeof isInService;
  /** A user had cordoned the instance before its drain. Only the undo at an older leader needs this. */
  #wasCordoned = false;
  #evacuation: Evacuation | undefined;
  /** The leader has accepted an evacuation. It may have been undone since. */
  #hasChanged = false;
  #shown = "";

  /** `moves`: what the request of the evacuation has besides the options of both steps. */
  constructor(context: HostContext, request: ResumeHostRequest, moves: Omit<DrainRequest, "source">) {
    const { instance, ignorePorts = [], checks } = request;
    this.#moves = {
      ...moves,
      source: instance,
      ignorePorts,
      policy: { ...moves.policy, ...skipsIn(request), ...(checks && { checks }) },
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
    const lists = await this.#patiently(() => readLists(calls, bounds), bounds);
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
      const { instance, verdict } = await this.judge(bounds);
      const [reason] = verdict.reasons;
      if (reason === undefined) return verdict;
      if (reason.action === "undo") await this.#undo({ reason, failing: this.#harmAt(instance)?.failing ?? [] });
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
    return this.#ownOf(await this.#instances(bounds));
  }

  #instances(bounds: Bounds): Promise<readonly InstanceView[]> {
    return this.#patiently(() => this.#context.calls.listInstances(bounds), bounds);
  }

  /** Repeats a question that no coordinator has answered, once the leader has accepted an evacuation. */
  async #patiently<T>(ask: () => Promise<T>, { signal }: Bounds): Promise<T> {
    const { clock } = this.#context;
    for (let endMs: number | undefined; ; await clock.sleep(pollMs, signal)) {
      try {
        return await ask();
      } catch (error) {
        endMs ??= clock.monotonicMs() + unreachableMaxMs;
        const isUnanswered = error instanceof CallFailed && error.unreachable;
        if (!isUnanswered || !this.#hasChanged || clock.monotonicMs() >= endMs) throw error;
        this.tellWaiting("no leading coordinator answers");
      }
    }
  }

  #ownOf(instances: readonly InstanceView[]): InstanceView {
    const found = instances.find(({ name }) => name === this.#request.instance);
    if (found !== undefined) return found;
    throw callFailed({ code: "UNKNOWN_INSTANCE", message: `there is no instance ${this.#request.instance}` });
  }

  /** If no address has moved, the leader has restored the cordon when this returns. */
  #reach(id: string, goal: RemapGoal, bounds: Bounds): Promise<Evacuation> {
    const watch = async (): Promise<Evacuation> => {
      for await (const evacuation of this.#context.calls.watchEvacuation(id, bounds))
        if (!isOpen(evacuation) || evacuation.phase === goal) return evacuation;
      bounds.signal.throwIfAborted();
      throw new Error(`the coordinator ended the watch of evacuation ${id} too early`);
    };
    return this.#patiently(watch, bounds);
  }

  #harmAt({ name, movedClients = [] }: InstanceView): Harm | undefined {
    const reasonAt = (...clients: ClientEvidence[]): Reason | undefined =>
      reasonTo("undo", this.#question({ host: name, clients }, this.#request.ignore));
    const reason = reasonAt(...movedClients);
    return reason && { reason, failing: movedClients.filter((one) => reasonAt(one) !== undefined) };
  }

  /** Throws if a host that has got an address stays offline, because its remap might never end. */
  async #untilHarm(bounds: Bounds): Promise<Harm> {
    const { clock, onStatus } = this.#context;
    for (let onlineMs = clock.monotonicMs(); ;) {
      await clock.sleep(pollMs, bounds.signal);
      const instances = await this.#instances(bounds);
      const instance = this.#ownOf(instances);
      onStatus?.(instance.drainStatus);
      const harm = this.#harmAt(instance);
      if (harm !== undefined) return harm;
      const facts = { host: instance.name, atOfflineHosts: atOfflineHosts(instance, instances) };
      const [offline] = this.#question(facts, this.#request.ignore).reasons;
      if (offline === undefined) onlineMs = clock.monotonicMs();
      else if (clock.monotonicMs() - onlineMs >= offlineMaxMs) throw failureOf("NODE_FAILED", offline);
    }
  }

  /** The deadline does not end this step. */
  async #undo(harm: Harm): Promise<never> {
    const { signal } = this.#context;
    const { isUndone, reason } = await undoMoves(this.#context, harm, {
      id: this.#evacuation?.id ?? "",
      request: this.#moves,
      wasCordoned: this.#wasCordoned,
      untilMoved: (id) => this.#reach(id, "draining", { signal }),
    });
    if (isUndone) this.#evacuation = undefined;
    throw failureOf("NODE_FAILED", reason);
  }
}

export function failureOf(code: ErrorCode, { cause, text, next }: Omit<Reason, "action">): CallFailed {
  return callFailed({ code, cause, message: text, details: { next } });
}
