/**
 * Runs the command that takes this host offline, once for each id, and reports the outcome.
 *
 * The start is recorded on disk before the command runs. An agent that restarts, perhaps because the command rebooted
 * the host, does not run it twice.
 */

import { z } from "zod";
import { hookOutcomes, type OfflineReport } from "../../core/api/remap.ts";
import type { HookReport } from "../../core/node/status.ts";
import { failedHook, runHook } from "../../host/hooks/run.ts";
import { unlessOverdue } from "../../runtime/disk-queue.ts";
import type { Logger } from "../../runtime/log.ts";
import { type FileCodec, readStateFile, writeStateFile } from "../../runtime/state-file.ts";

export interface OfflineHookParts {
  /** Program and arguments; undefined if none is configured. */
  readonly command: readonly string[] | undefined;
  readonly timeoutMs: number;
  readonly instance: string;
  /** Stores the last id and its outcome. */
  readonly file: string;
  readonly onReport: () => void;
  readonly log: Logger;
}

interface Run {
  readonly id: string;
  readonly report?: OfflineReport;
}

export class OfflineHook {
  readonly #parts: OfflineHookParts;
  #wanted: string | undefined;
  #run: Run | undefined;
  #isDone = false;
  #work: Promise<void> = Promise.resolve();

  constructor(parts: OfflineHookParts) {
    this.#parts = parts;
  }

  /** Runs the command for a new id. Undefined: no remap asks for it. Repeating an id has no effect. */
  sync(id: string | undefined): void {
    if (id === this.#wanted) return;
    this.#wanted = id;
    if (id === undefined) return;
    this.#work = this.#work.then(() => this.#ensure(id)).catch((error: unknown) => this.#finish(id, failedHook(error)));
  }

  /** Whether this process has run the command successfully, so that the host is going offline. */
  get isDone(): boolean {
    return this.#isDone;
  }

  reports(): readonly HookReport[] {
    const run = this.#run;
    if (run?.report === undefined || run.id !== this.#wanted) return [];
    return [{ id: run.id, ...run.report }];
  }

  async #ensure(id: string): Promise<void> {
    const { command, timeoutMs, instance, file, log } = this.#parts;
    const stored = await unlessOverdue(file, () => readStateFile(file, runCodec));
    if (stored.kind === "found" && stored.value.id === id) {
      this.#finish(
        id,
        stored.value.report ?? {
          outcome: "unheard",
          message: "the agent restarted while the command was running, so its outcome is unknown",
        },
      );
      return;
    }
    if (command === undefined) {
      this.#finish(id, { outcome: "not-run", message: "not run: the instance has no offlineHook configured" });
      return;
    }
    await unlessOverdue(file, () => writeStateFile(file, { id }, runCodec));
    log.info({ id, command }, "taking this host offline");
    const report = await runHook({ command, timeoutMs }, { BATON_REMAP: id, BATON_INSTANCE: instance });
    this.#isDone = report.outcome === "done";
    log.info({ id, ...report }, "the command that takes this host offline has ended");
    await unlessOverdue(file, () => writeStateFile(file, { id, report }, runCodec)).catch((error: unknown) => {
      log.error({ error }, "could not save the outcome of the command");
    });
    this.#finish(id, report);
  }

  #finish(id: string, report: OfflineReport): void {
    this.#run = { id, report };
    this.#parts.onReport();
  }
}

const runSchema = z.strictObject({
  id: z.string(),
  report: z.exactOptional(z.strictObject({ outcome: z.enum(hookOutcomes), message: z.string() })),
});

const runCodec: FileCodec<Run> = {
  encode: (run) => new TextEncoder().encode(JSON.stringify(run)),
  decode(bytes) {
    try {
      const parsed = runSchema.safeParse(JSON.parse(new TextDecoder().decode(bytes)));
      return parsed.success ? { ok: true, value: parsed.data } : { ok: false, error: z.prettifyError(parsed.error) };
    } catch (error) {
      return { ok: false, error: String(error) };
    }
  },
};
