/**
 * Stores the position of a durable subscription in NATS, as the description of a consumer that delivers nothing.
 *
 * Acknowledgements can't serve: the server moves them past expired messages, so the subscriber could not tell what it has missed.
 */
import { AckPolicy, type ConsumerInfo, DeliverPolicy } from "nats";
import { z } from "zod";
import { consumerOf, type Durable, findConsumer, removeConsumer, silentSubject, unlessAbsent } from "./durable.ts";
import type { Position } from "./position.ts";

/** After a crash, a subscriber gets again what it has handled in this time. */
export const saveIntervalMs = 1_000;

const storedPosition = z.object({
  sequence: z.int(),
  atMs: z.number().optional(),
  handled: z.int().optional(),
  /** Version 0.5.0 has it only in the consumer's filter. */
  subject: z.string().optional(),
});
const idle = { deliver_policy: DeliverPolicy.New, ack_policy: AckPolicy.Explicit } as const;

interface Stored {
  readonly subject: string;
  readonly position: Position;
}

/** Undefined if the consumer is no bookmark. */
export function parseBookmark(consumer: ConsumerInfo | undefined): Stored | undefined {
  const { description = "", filter_subject = "" } = consumer?.config ?? {};
  try {
    const { subject = filter_subject, ...position } = storedPosition.parse(JSON.parse(description));
    return { subject, position };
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
  const { manager, stream } = durable;
  const hasUnowned = (await unownedBookmark(durable)) !== undefined;
  if (hasUnowned) {
    const durable_name = consumerOf(durable, "forgotten");
    await manager.consumers.add(stream, { ...idle, durable_name, filter_subject: silentSubject(stream) });
  }
  await removeConsumer(durable, "shared");
  return (await removeConsumer(durable, "position")) || hasUnowned;
}

export class Bookmark {
  readonly durable: Durable;
  readonly #subject: string;
  readonly #consumer: string;
  readonly #onNotice: (text: string) => void;
  #unsaved: Position | undefined;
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

  async write(position: Position): Promise<void> {
    const { manager, stream, user } = this.durable;
    const description = JSON.stringify({ ...position, subject: this.#subject });
    const update = (): Promise<unknown> =>
      unlessAbsent(manager.consumers.update(stream, this.#consumer, { description }));
    if (await update()) return;
    // Version 0.5.0 needs the real subject, although NATS then counts pending messages that nobody waits for.
    const filter_subject = user === undefined ? this.#subject : silentSubject(stream);
    try {
      await manager.consumers.add(stream, { ...idle, durable_name: this.#consumer, description, filter_subject });
    } catch (error) {
      // Another replica may have been faster.
      if (!(await update())) throw error;
    }
  }

  /** Drops the position that is not written yet. */
  discard(): void {
    this.#unsaved = undefined;
  }

  /** Writes the position soon. */
  note(position: Position): void {
    this.#unsaved = position;
    this.#timer ??= setTimeout(() => void this.flush(), saveIntervalMs).unref();
  }

  /** Never rejects: a position that NATS has not stored only causes repeats, and the next one replaces it. */
  flush(): Promise<void> {
    this.#saving = this.#saving.then(async () => {
      const position = this.#unsaved;
      clearTimeout(this.#timer);
      this.#timer = undefined;
      this.#unsaved = undefined;
      if (position === undefined) return;
      await this.write(position).catch(() => {
        this.#unsaved ??= position;
      });
    });
    return this.#saving;
  }
}
