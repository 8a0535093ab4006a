/**
 * Stores the position of a durable subscription in NATS, as the description of a consumer that delivers nothing.
 *
 * Acknowledgements can't serve: the server moves them past expired messages, so the subscriber could not tell what it has missed.
 */
import { AckPolicy, DeliverPolicy, type JetStreamManager } from "nats";
import { z } from "zod";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import type { Position } from "./position.ts";

/** After a crash, a subscriber gets again what it has handled in this time. */
const saveIntervalMs = 1_000;
const nameForm = /^[\w-]{1,64}$/;

const storedPosition = z.object({ sequence: z.int(), atMs: z.number().optional(), handled: z.int().optional() });

function consumerOf(name: string): string {
  if (nameForm.test(name)) return `position-${name}`;
  throw new Error(`${JSON.stringify(name)} is not a durable name: use 1 to 64 letters, digits, "-" and "_"`);
}

/** Returns false if the stream has no bookmark of this name. */
export async function removeBookmark(manager: JetStreamManager, stream: string, name: string): Promise<boolean> {
  try {
    return await manager.consumers.delete(stream, consumerOf(name));
  } catch (error) {
    if (apiCode(error) === apiCodes.consumerNotFound) return false;
    throw error;
  }
}

export class Bookmark {
  readonly #manager: JetStreamManager;
  readonly #stream: string;
  readonly #subject: string;
  readonly #name: string;
  readonly #consumer: string;
  #unsaved: Position | undefined;
  #timer: NodeJS.Timeout | undefined;
  #saving: Promise<void> = Promise.resolve();

  constructor(manager: JetStreamManager, stream: string, subject: string, name: string) {
    this.#manager = manager;
    this.#stream = stream;
    this.#subject = subject;
    this.#name = name;
    this.#consumer = consumerOf(name);
  }

  /** Undefined for a new name. */
  async read(): Promise<Position | undefined> {
    try {
      const { config } = await this.#manager.consumers.info(this.#stream, this.#consumer);
      if (config.filter_subject === this.#subject) return storedPosition.parse(JSON.parse(config.description ?? ""));
      throw new Error(
        `the durable subscription ${this.#name} reads ${config.filter_subject}, not ${this.#subject}: ` +
          "use another name, or remove it with forget()",
      );
    } catch (error) {
      if (apiCode(error) === apiCodes.consumerNotFound) return undefined;
      throw error;
    }
  }

  async write(position: Position): Promise<void> {
    const { consumers } = this.#manager;
    const description = JSON.stringify(position);
    try {
      await consumers.update(this.#stream, this.#consumer, { description });
    } catch (error) {
      if (apiCode(error) !== apiCodes.consumerNotFound) throw error;
      await consumers.add(this.#stream, {
        durable_name: this.#consumer,
        description,
        filter_subject: this.#subject,
        deliver_policy: DeliverPolicy.New,
        ack_policy: AckPolicy.Explicit,
      });
    }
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
