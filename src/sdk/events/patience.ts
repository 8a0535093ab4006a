/** Decides which failures of NATS a subscription outlasts, and for how long. */
import { ErrorCode, NatsError } from "nats";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { sleep } from "../../runtime/retry.ts";

const retryMs = 500;
/** So long a subscription waits for an optional stream, and for NATS if it has an end or has not begun. */
const patienceMs = 30_000;

export interface Waiting {
  /** The subscription has no end. */
  readonly follow: boolean;
  /** Operators can delete the stream, so the subscription does not wait for it for ever. */
  readonly isOptional: boolean;
  readonly signal: AbortSignal;
}

export class Patience {
  readonly #waiting: Waiting;
  readonly #mayPass: (error: NatsError) => boolean;
  #hasBegun = false;
  #givesUpAtMs: number | undefined;

  /** `mayPass`: the errors that deserve another attempt before the first success. */
  constructor(waiting: Waiting, mayPass: (error: NatsError) => boolean = () => true) {
    this.#waiting = waiting;
    this.#mayPass = mayPass;
  }

  noteSuccess(): void {
    this.#hasBegun = true;
    this.#givesUpAtMs = undefined;
  }

  /** Resolves when the next attempt is due, or throws the error. */
  async outlast(error: unknown): Promise<void> {
    if (!this.#outlasts(error)) throw error;
    await sleep(retryMs, this.#waiting.signal);
  }

  #outlasts(error: unknown): boolean {
    const { follow, isOptional } = this.#waiting;
    if (!(error instanceof NatsError) || error.code === ErrorCode.PermissionsViolation) return false;
    if (!this.#hasBegun && !this.#mayPass(error)) return false;
    const isTurnedOff = isOptional && apiCode(error) === apiCodes.streamNotFound;
    if (this.#hasBegun && follow && !isTurnedOff) return true;
    this.#givesUpAtMs ??= performance.now() + patienceMs;
    return performance.now() < this.#givesUpAtMs;
  }
}
