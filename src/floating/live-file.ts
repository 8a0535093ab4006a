/** A file in which the agent tells the commands what it knows now. It counts only while the agent keeps writing it. */
import { z } from "zod";
import { networkIdentity, systemBootId } from "../host/kernel/network-identity.ts";
import { readDurableFile, removeDurableFile, writeDurableFile } from "../runtime/durable-file.ts";
import { lookTime } from "./history/history-file.ts";

/** An older file is that of an agent that was killed or stopped. */
const validMs = 5_000;
const stampSchema = z.object({ boot: z.string(), uptimeMs: z.number() });

export class LiveFile<Content extends object> {
  readonly #path: string;
  readonly #schema: z.ZodType<Content>;
  readonly #boot = networkIdentity(systemBootId());
  #isWritten = false;

  constructor(path: string, schema: z.ZodType<Content>) {
    this.#path = path;
    this.#schema = schema;
  }

  read(): Content | undefined {
    try {
      const content: unknown = JSON.parse(readDurableFile(this.#path) ?? "");
      const { boot, uptimeMs } = stampSchema.parse(content);
      const isValid = boot === this.#boot && Math.abs(lookTime().uptimeMs - uptimeMs) < validMs;
      return isValid ? this.#schema.parse(content) : undefined;
    } catch {
      return undefined;
    }
  }

  /** Undefined removes the file. */
  write(content: Content | undefined): void {
    try {
      if (content !== undefined) {
        const text = JSON.stringify({ boot: this.#boot, uptimeMs: lookTime().uptimeMs, ...content });
        writeDurableFile(this.#path, text, { flush: false });
      } else if (this.#isWritten) removeDurableFile(this.#path);
      this.#isWritten = content !== undefined;
    } catch {
      // On a full disk the file expires, and the commands do without it.
    }
  }
}
