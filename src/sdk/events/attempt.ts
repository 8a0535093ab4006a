/** One pass of the subscriber's loop over one event of a durable subscription, and the records of its result. */
import { backoffBoundMs } from "../../runtime/retry.ts";
import { reasonText } from "./reason.ts";
import { type Answers, type Delivered, delivered, type Offer } from "./received.ts";
import { type AttemptKind, type Records, recordsMax, type StoredRecord } from "./records.ts";

/** The delay after so many failures. */
export function retryDelayMs(failures: number): number {
  return backoffBoundMs(Math.max(1, failures), 1_000, 60_000);
}

/** A process that has not renewed its record `running` for so long counts as dead. */
export const runningMaxMs = 10_000;

const copyBytesMax = 2_500;

export function eventRecordOf<T>(
  { content }: Offer<T>,
  attempts: number,
  reason?: string,
): Omit<StoredRecord<"aside">, "atMs"> {
  const record = { changedAtMs: Date.now(), attempts };
  if ("invalid" in content) return { ...record, reason: reasonText(content.invalid.message) };
  const fits = Buffer.byteLength(JSON.stringify(content.message)) <= copyBytesMax;
  return { ...record, reason, ...(fits && { message: content.message }) };
}

export function tooManyAside(name: string): Error {
  return new Error(
    `the subscription ${name} has ${recordsMax} events set aside, which is the limit: ` +
      `make room with  baton subscriptions redeliver ${name}  or  baton subscriptions discard ${name}`,
  );
}

/**
 * - `done`: the subscriber has handled the event, or set it aside.
 * - `failed`: a record counts the failure.
 * - `unrecorded`: it has failed, and NATS has stored no record.
 * - `stopped`: the subscription was ended meanwhile, which is not the event's fault.
 */
export type Outcome = "done" | "failed" | "unrecorded" | "stopped";

export class Attempt<T> implements Answers {
  readonly offer: Offer<T>;
  readonly number: number;
  /** The loop has asked for the next event. */
  isFinished = false;
  /** Another replica may hold the event's batch now. It learns the result from the record. */
  isBatchReleased = false;
  readonly #records: Records;
  readonly #kind: AttemptKind;
  #answer: { readonly kind: "retry" | "aside"; readonly reason: string | undefined } | undefined;
  #isRecorded: boolean;
  #hasEnded = false;
  #writing: Promise<unknown> | undefined;

  /** `earlier`: the attempts that the event's record counts. */
  constructor(offer: Offer<T>, earlier: number, records: Records) {
    this.offer = offer;
    this.number = earlier + 1;
    this.#kind = offer.setAsideAtMs === undefined ? "failed" : "redelivery";
    this.#isRecorded = earlier > 0 || this.#kind === "redelivery";
    this.#records = records;
  }

  /** The usual case, in which nothing has to be written. */
  get isPlainSuccess(): boolean {
    return this.isFinished && !this.#isRecorded && this.#writing === undefined && this.#answer === undefined;
  }

  event(): Delivered<T> {
    return delivered(this.offer, this.number, this);
  }

  retry(reason?: unknown): void {
    this.#requireRunning("retry");
    if (this.#answer?.kind !== "aside") this.#answer = { kind: "retry", reason: reasonText(reason) };
  }

  async setAside(reason?: unknown): Promise<void> {
    this.#requireRunning("setAside");
    const text = reasonText(reason);
    this.retry(reason);
    await this.#inTurn(async () => {
      if (!(await this.#records.write("aside", this.offer.place, eventRecordOf(this.offer, this.number, text))))
        throw this.#records.isRefused
          ? new Error(
              "NATS refuses to list what is set aside: upgrade the coordinators, which permit it after version 0.5.0",
            )
          : tooManyAside(this.#records.durable.name);
      this.#answer = { kind: "aside", reason: text };
    });
  }

  /** Lets the attempt count although the process crashes. Returns false if NATS has not stored that. */
  recordRunning(): Promise<boolean> {
    return this.#inTurn(async () => !this.#hasEnded && (await this.#record("running")));
  }

  /** Never rejects: without a record, the event only comes again. */
  end(isStopped: boolean): Promise<Outcome> {
    this.#hasEnded = true;
    return this.#inTurn(async () => {
      const answer = this.#answer;
      if (answer === undefined ? this.isFinished : answer.kind === "aside") {
        if (this.isBatchReleased) await this.#record("handled");
        else if (this.#isRecorded) await this.#removeRecords().catch(() => undefined);
        return "done";
      }
      if (isStopped && answer === undefined && !this.#isRecorded) return "stopped";
      const failure =
        answer === undefined
          ? { reason: "the loop ended at this event", hasLoopEnded: true }
          : { reason: answer.reason };
      return (await this.#record("failed", failure)) ? "failed" : "unrecorded";
    });
  }

  async #removeRecords(): Promise<void> {
    const { place } = this.offer;
    if (this.#kind === "redelivery" && this.#answer === undefined) await this.#records.removeAside(place);
    await this.#records.remove({ ...place, kind: this.#kind });
  }

  async #record(
    state: StoredRecord<"failed">["state"],
    { reason, hasLoopEnded }: Pick<StoredRecord<"failed">, "reason" | "hasLoopEnded"> = {},
  ): Promise<boolean> {
    const { setAsideAtMs } = this.offer;
    const record = { ...eventRecordOf(this.offer, this.number, reason), state, hasLoopEnded, setAsideAtMs };
    const isStored = await this.#records.write(this.#kind, this.offer.place, record).catch(() => false);
    this.#isRecorded ||= isStored;
    return isStored;
  }

  #inTurn<Result>(write: () => Promise<Result>): Promise<Result> {
    const result = (this.#writing ?? Promise.resolve()).then(write);
    this.#writing = result.catch(() => undefined);
    return result;
  }

  #requireRunning(what: string): void {
    if (this.isFinished || this.#hasEnded)
      throw new Error(`${what}() came too late: call it before the loop asks for the next event`);
  }
}
