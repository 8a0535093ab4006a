/**
 * Stores the position of a durable subscription in NATS, as the description of a consumer that delivers nothing.
 *
 * Acknowledgements can't serve: the server moves them past expired messages, so the subscriber could not tell what it has missed.
 */
import type { ConsumerInfo } from "nats";
import { z } from "zod";
import { consumerOf, type Durable, describeConsumer, findConsumer, removeConsumer, silentSubject } from "./durable.ts";
import type { Position } from "./position.ts";

/** After a crash, a subscriber gets again what it has handled in this time. */
export const saveIntervalMs = 1_000;

const storedPosition = z.object({
  sequence: z.int(),
  atMs: z.number().optional(),
  handled: z.int().optional(),
  /** Version 0.5.0 has it only in the consumer's filter. */
  subject: z.string().optional(),
  /** If no write follows, so many runs in a row have ended without storing their position. */
  crashes: z.int().optional(),
  /** The subscriber has got the event after the position. */
  trying: z.boolean().optional(),
});

type RunState = Pick<z.infer<typeof storedPosition>, "crashes" | "trying">;

export interface LastRun {
  readonly crashes: number;
  /** The position before the event at which it has ended, if that is known. */
  readonly trying?: Position | undefined;
}

interface Stored {
  readonly subject: string;
  readonly position: Position;
  readonly lastRun: LastRun;
}

/** Undefined if the consumer is no bookmark. */
export function parseBookmark(consumer: ConsumerInfo | undefined): Stored | undefined {
  const { description = "", filter_subject = "" } = consumer?.config ?? {};
  try {
    const {
      subject = filter_subject,
      crashes = 0,
      trying,
      ...position
    } = storedPosition.parse(JSON.parse(description));
    return { subject, position, lastRun: { crashes, trying: trying ? position : undefined } };
  } catch {
    return undefined;
  }
}

/** The position of this name from version 0.5.0, or from before the cluster became secure. Several users may need it. */
async function unownedBookmark(durable: Durable): Promise<Stored | undefined> {
  if (durable.user === undefined) return undefined;
  const stored = parseBookmark(await findConsumer({ ...durable, user: undefined }, "position"));
  return stored === undefined || (await findConsumer(durable, "forgotten")) ? undefined : stored;
}

/** Returns false if the user has no position of this name in the stream. */
export async function removeBookmark(durable: Durable): Promise<boolean> {
  const hasUnowned = (await unownedBookmark(durable)) !== undefined;
  const forgotten = { name: consumerOf(durable, "forgotten"), subject: silentSubject(durable.stream) };
  if (hasUnowned) await describeConsumer(durable, forgotten, "");
  await removeConsumer(durable, "shared");
  return (await removeConsumer(durable, "position")) || hasUnowned;
}

export class Bookmark {
  readonly durable: Durable;
  /** As of the last `read`. */
  lastRun: LastRun = { crashes: 0 };
  readonly #subject: string;
  readonly #consumer: string;
  readonly #onNotice: (text: string) => void;
  #unsaved: Position | undefined;
  /** The last write, if it says that a run is under way. */
  #ofRun: { readonly position: Position; readonly description: string } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #saving: Promise<void> = Promise.resolve();

  constructor(durable: Durable, subject: string, onNotice: (text: string) => void) {
    this.durable = durable;
    this.#subject = subject;
    this.#consumer = consumerOf(durable, "position");
    this.#onNotice = onNotice;
  }

  /** Undefined for a new name. */
  async read(): Promise<Position | undefined> {
    const consumer = await findConsumer(this.durable, "position");
    if (consumer === undefined) return await this.#copyUnowned();
    const stored = parseBookmark(consumer);
    this.lastRun = stored?.lastRun ?? { crashes: 0 };
    if (stored?.subject === this.#subject) return stored.position;
    const fault = stored === undefined ? "has no valid position" : `reads ${stored.subject}, not ${this.#subject}`;
    throw new Error(
      `the durable subscription ${this.durable.name} ${fault}: ` +
        "use another name, or remove it with forget() or  baton subscriptions remove",
    );
  }

  async #copyUnowned(): Promise<Position | undefined> {
    const stored = await unownedBookmark(this.durable);
    if (stored?.subject !== this.#subject) return undefined;
    await this.write(stored.position);
    this.#onNotice(
      `the durable subscription ${this.durable.name} continues at a position that was stored without a user`,
    );
    return stored.position;
  }

  async write(position: Position, run: RunState = {}): Promise<void> {
    const { stream, user } = this.durable;
    const description = JSON.stringify({ ...position, subject: this.#subject, ...run });
    // Version 0.5.0 needs the real subject, although NATS then counts pending messages that nobody waits for.
    const subject = user === undefined ? this.#subject : silentSubject(stream);
    await describeConsumer(this.durable, { name: this.#consumer, subject }, description);
    this.#ofRun = run.crashes === undefined ? undefined : { position, description };
  }

  /** Drops the position that is not written yet. */
  discard(): void {
    this.#unsaved = undefined;
    this.#ofRun = undefined;
  }

  /** Writes the position soon. */
  note(position: Position): void {
    this.#unsaved = position;
    this.#timer ??= setTimeout(() => void this.flush(), saveIntervalMs).unref();
  }

  /** Writes the position before an event, and what the next run shall conclude if no write follows. */
  writeAhead(position: Position, crashes: number, trying: boolean): Promise<void> {
    return this.#inTurn(() => {
      this.#unsaved = position;
      return this.#save({ crashes, ...(trying && { trying }) });
    });
  }

  flush(): Promise<void> {
    return this.#inTurn(() => this.#save({ crashes: 1 }));
  }

  /** Writes the position, and that the run has not crashed. */
  finish(): Promise<void> {
    return this.#inTurn(async () => {
      const last = this.#ofRun;
      if (last !== undefined && this.#unsaved === undefined) {
        // Another loop may have read on, or the user may have removed the subscription.
        const stored = await findConsumer(this.durable, "position").catch(() => undefined);
        if (stored?.config.description === last.description) this.#unsaved ??= last.position;
      }
      await this.#save({});
    });
  }

  #inTurn(save: () => Promise<void>): Promise<void> {
    this.#saving = this.#saving.then(save);
    return this.#saving;
  }

  /** Never rejects: a position that NATS has not stored only causes repeats, and the next one replaces it. */
  async #save(run: RunState): Promise<void> {
    const position = this.#unsaved;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#unsaved = undefined;
    if (position === undefined) return;
    await this.write(position, run).catch(() => {
      this.#unsaved ??= position;
    });
  }
}
