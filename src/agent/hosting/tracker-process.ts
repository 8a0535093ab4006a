/**
 * One process of the hosted tracker, from start to exit.
 *
 * The tracker does not run inside the agent's process, for three reasons. Its look-ups, batches and LevelDB would block
 * the event loop that applies the coordinator's states. A million flows take hundreds of megabytes. A crash in the
 * native code of one must not end the other. The tracker exits with its agent, however the agent ends: see
 * services/tracker/hosted-main.ts.
 */
import { type ChildProcess, fork } from "node:child_process";
import { constants, getPriority, setPriority } from "node:os";
import { siblingModule } from "../../runtime/installation.ts";
import type { Logger } from "../../runtime/log.ts";
import { type HostedReport, hostedReport } from "../../tracker/hosted-protocol.ts";
import type { TrackerSetup } from "../../tracker/setup.ts";

export interface TrackerProcessOptions {
  readonly setup: TrackerSetup;
  readonly onReport: () => void;
  readonly log: Logger;
}

/**
 * Time between SIGTERM and SIGKILL. It is shorter than the time that the agent has for its own stop. The database
 * survives both signals.
 */
const stopMs = 3_000;

export class TrackerProcess implements AsyncDisposable {
  readonly #child: ChildProcess;
  /** Resolves with a description of how the process ended. Never rejects. */
  readonly ended: Promise<string>;
  #report: HostedReport | undefined;

  constructor({ setup, onReport, log }: TrackerProcessOptions) {
    // The agent's own Node flags don't fit: they size the heap for short tasks.
    const child = fork(siblingModule("../../../services/tracker/hosted-main", import.meta.url), {
      execArgv: [],
      serialization: "advanced",
    });
    this.#child = child;
    const { promise, resolve } = Promise.withResolvers<string>();
    this.ended = promise;
    child.once("exit", (code, signal) => resolve(code === null ? `ended by ${signal}` : `exit code ${code}`));
    child.on("error", (error) => {
      log.error({ error }, "error of the hosted tracker's process");
      if (child.pid === undefined) resolve(`not started: ${error.message}`);
    });
    child.on("message", (message) => {
      const parsed = hostedReport.safeParse(message);
      if (!parsed.success)
        return log.error({ error: parsed.error }, "the hosted tracker sent a report that can't be read");
      this.#report = parsed.data;
      onReport();
    });
    if (child.pid === undefined) return;
    normalizePriority(child.pid, log);
    child.send(setup, (error) => {
      if (error === null) return;
      log.error({ error }, "could not send the hosted tracker its settings");
      child.kill("SIGKILL");
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** The last report; undefined until the tracker answers calls. */
  get report(): HostedReport | undefined {
    return this.#report;
  }

  /** Stops the process, and resolves when it has exited. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGTERM");
    const force = setTimeout(() => this.#child.kill("SIGKILL"), stopMs);
    await this.ended;
    clearTimeout(force);
  }
}

/** Gives the tracker normal priority. Only the agent may run with a higher one. */
function normalizePriority(pid: number, log: Logger): void {
  try {
    if (getPriority(pid) < constants.priority.PRIORITY_NORMAL) setPriority(pid, constants.priority.PRIORITY_NORMAL);
  } catch (error) {
    log.warn({ error }, "could not change the priority of the hosted tracker: it keeps the agent's");
  }
}
