/** The drain of a cluster's instance, until its host may be switched off (SPEC V14). The command, the library and gRPC run it. */

import type { Cause } from "../../../../core/api/cause.ts";
import { type Evacuation, failureIn, movesIn } from "../../../../core/api/evacuation.ts";
import type { DrainHostRequest, HostReport, Verdict } from "../../../../core/api/maintenance.ts";
import { lateAdvice } from "../../../../core/maintenance/drain-news.ts";
import { returnMaxMs } from "../../../../core/maintenance/returning-clients.ts";
import { CallFailed, hasCause } from "../failover.ts";
import type { Bounds } from "./calls.ts";
import { failureOf, type HostContext, type HostPlan, HostSteps, moveMinMs } from "./host-steps.ts";
import { reportOfDryRun } from "./preview.ts";

/** Within this time an agent reports a server that has just started, a copy of the store catches up, and a remap switches. */
export const settleMs = 3_000;
/** From the last reset to the end of the drain. It includes the remaps' linger time. */
const afterCutMs = 30_000;
/** How long a reason may stay the same after the last remap has ended. Other reasons end the drain at once. */
const patienceMs: Partial<Record<Cause, number>> = { shards: 120_000, majority: settleMs, "clients-unserved": 30_000 };

/** Whether a refusal of the plan may end by itself within {@link settleMs}. */
export function maySettle(refusal: CallFailed): boolean {
  return hasCause(refusal, "no-server") || hasCause(refusal, "majority") || refusal.code === "REMAP_IN_PROGRESS";
}

export async function drainHost(context: HostContext, request: DrainHostRequest): Promise<HostReport> {
  const drain = new HostDrain(context, request);
  const planned = await drain.plan();
  if (request.dryRun) return await reportOfDryRun(context, planned);
  return await drain.steps.changing(async () => {
    const moves = (await drain.move()).moves.map(({ address, target }) => ({ address, target }));
    const { reasons: _, ...found } = await drain.untilFree();
    return { moves, ...found };
  });
}

/** Each step throws CallFailed. */
export class HostDrain {
  readonly steps: HostSteps;
  readonly #context: HostContext;
  readonly #request: DrainHostRequest;
  /** When the waits end, monotonic milliseconds. */
  #endMs = Number.POSITIVE_INFINITY;
  #wasInVain = false;

  constructor(context: HostContext, request: DrainHostRequest) {
    const { to = [], deadlineMs, onDeadline = "fail", cutOverMs, closeIdleMs } = request;
    const policy = {
      ...(deadlineMs !== undefined && onDeadline !== "fail" && { deadlineMs, onDeadline }),
      ...(cutOverMs !== undefined && { cutOverMs }),
      ...(closeIdleMs !== undefined && { closeIdleMs }),
    };
    this.steps = new HostSteps(context, request, { to, policy });
    this.#context = context;
    this.#request = request;
    if (deadlineMs !== undefined && onDeadline === "fail") this.#endMs = context.clock.monotonicMs() + deadlineMs;
  }

  /** Whether these steps have left the instance drained. */
  get isDrained(): boolean {
    return this.steps.hasStarted && !this.#wasInVain;
  }

  /** Changes nothing. */
  async plan(): Promise<HostPlan> {
    using limit = this.#limit(moveMinMs, "the leader has not answered");
    return await this.steps.plan({ endMs: this.#context.clock.monotonicMs() + settleMs, waitsFor: maySettle }, limit);
  }

  /** Returns when new connections of all addresses go to other hosts. */
  async move(): Promise<Evacuation> {
    const { instance, deadlineMs, onDeadline, cutOverMs = 0 } = this.#request;
    using limit = this.#limit(moveMinMs);
    if (!this.steps.hasStarted) await this.steps.start(limit);
    const evacuation = await this.steps.follow("draining", limit);
    // Each remap counts the time until its cut from its own switch.
    if (deadlineMs !== undefined && onDeadline === "cut")
      this.#endMs = this.#context.clock.monotonicMs() + deadlineMs + cutOverMs + afterCutMs;
    const failure = failureIn(evacuation);
    if (failure === undefined) return evacuation;
    const isRefused = movesIn("failed", evacuation).length >= evacuation.moves.filter(({ adopted }) => !adopted).length;
    this.#wasInVain = isRefused && !(await this.steps.instance(limit)).cordoned;
    throw failureOf(isRefused ? "ADDRESS_BUSY" : "NODE_FAILED", {
      cause: "address-in-use",
      text: `${isRefused ? "no address has" : "an address has not"} left ${instance}: ${failure}`,
      next: "remove the cause, and repeat the command",
    });
  }

  async untilFree(): Promise<Verdict> {
    try {
      using limit = this.#limit(0);
      await this.steps.follow("completed", limit);
    } catch (error) {
      if (!(error instanceof CallFailed && hasCause(error, "deadline") && (await this.#awaitsOnlyClients())))
        throw error;
      using limit = this.#limit(returnMaxMs + moveMinMs);
      await this.steps.follow("completed", limit);
    }
    using last = this.#limit(settleMs);
    return await this.steps.conclude(({ cause }) => patienceMs[cause] ?? 0, last);
  }

  /** The connections have ended in time, and the leader's wait for their clients ends by itself (SPEC V34). */
  async #awaitsOnlyClients(): Promise<boolean> {
    using limit = this.#limit(settleMs);
    const open = await this.#context.calls.listRemaps({ openOnly: true, limit: Number.MAX_SAFE_INTEGER }, limit);
    const own = open.filter(({ source, phase }) => source === this.#request.instance && phase !== "finalizing");
    const causes = own.flatMap(({ phase, waitingFor }) =>
      phase === "draining" ? waitingFor.map(({ cause }) => cause) : "other",
    );
    return causes.length > 0 && causes.every((cause) => cause === "awaits-client");
  }

  #limit(minMs: number, state = "the drain continues"): Bounds & Disposable {
    const cuts = this.#request.onDeadline === "cut";
    const next = cuts ? "baton status  says what is left" : lateAdvice;
    const late = failureOf("NODE_TIMEOUT", { cause: "deadline", text: `the deadline has passed, and ${state}`, next });
    return this.steps.limit(Math.max(this.#endMs, this.#context.clock.monotonicMs() + minMs), late);
  }
}
