/** The resume of a cluster's instance, until it is in service (SPEC V14). The command, the library and gRPC run it. */
import type { ErrorCode } from "../../../../core/api/error.ts";
import { failureIn } from "../../../../core/api/evacuation.ts";
import {
  type HostReport,
  type ResumeHostRequest,
  resumeWaitMs,
  type Verdict,
} from "../../../../core/api/maintenance.ts";
import type { CallFailed } from "../failover.ts";
import type { Bounds } from "./calls.ts";
import { failureOf, type HostContext, type HostPlan, HostSteps, moveMinMs } from "./host-steps.ts";
import { reportOfDryRun } from "./preview.ts";

/** The other refusals may end while the host starts. */
const lasting: readonly ErrorCode[] = ["ACCESS_DENIED", "UNKNOWN_INSTANCE", "INVALID_ARGUMENT", "UNSUPPORTED"];
/** The leader remembers only 100 evacuations, and each attempt is one. */
const attemptsMax = 5;
/** How long a reason may stay the same after the move. */
const patienceMs = 15_000;

export async function resumeHost(context: HostContext, request: ResumeHostRequest): Promise<HostReport> {
  const resume = new HostResume(context, request);
  const planned = await resume.plan();
  if (request.dryRun) return await reportOfDryRun(context, planned);
  const { reasons: _, ...found } = await resume.steps.changing(() => resume.untilInService());
  return { moves: planned.plan.moves, ...found };
}

/** Each step throws CallFailed. */
export class HostResume {
  readonly steps: HostSteps;
  readonly #context: HostContext;
  readonly #request: ResumeHostRequest;
  /** When the wait for the host ends, monotonic milliseconds. */
  readonly #endMs: number;

  constructor(context: HostContext, request: ResumeHostRequest) {
    this.steps = new HostSteps(context, request, { resume: true });
    this.#context = context;
    this.#request = request;
    this.#endMs = context.clock.monotonicMs() + (request.deadlineMs ?? (request.dryRun ? 0 : resumeWaitMs));
  }

  /** Waits until the host works. Changes nothing. */
  async plan(): Promise<HostPlan> {
    using limit = this.#limit();
    const waitsFor = ({ code, message }: CallFailed): boolean => {
      if (lasting.includes(code)) return false;
      this.steps.tellWaiting(message);
      return true;
    };
    return await this.steps.plan({ endMs: this.#endMs, waitsFor }, limit);
  }

  async untilInService(): Promise<Verdict> {
    const { clock } = this.#context;
    using limit = this.#limit();
    for (let attempt = 1; ; attempt++) {
      if (attempt > 1 || !this.steps.hasStarted) await this.steps.start(limit);
      const failure = failureIn(await this.steps.follow("draining", limit));
      if (failure === undefined) return await this.steps.conclude(() => patienceMs, limit);
      if (attempt >= attemptsMax || clock.monotonicMs() >= this.#endMs)
        throw failureOf("NODE_FAILED", {
          cause: "drained",
          text: `an address has not come back to ${this.#request.instance}: ${failure}`,
          next: "remove the cause, and repeat the command",
        });
      // A remap can find that a server has stopped since the plan, or that a check still fails.
      await this.plan();
    }
  }

  /** A step that begins just before the deadline may finish. Without a deadline, the move of many addresses has no limit. */
  #limit(): Bounds & Disposable {
    const { instance, deadlineMs } = this.#request;
    const text = `the deadline has passed, and ${instance} is not in service yet`;
    const late = failureOf("NODE_TIMEOUT", { cause: "deadline", text, next: "repeat the command" });
    return this.steps.limit(deadlineMs === undefined ? Number.POSITIVE_INFINITY : this.#endMs + moveMinMs, late);
  }
}
