/**
 * Names the trouble of a NATS server that can't store, and restarts the server of this host once its disk works again.
 * nats-server does not recover from a failed write. It also limits its storage by the space that was free at its start.
 */
import { isDiskStalled } from "../../core/status/disk-trouble.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort } from "../../runtime/retry.ts";

export interface StoreDisk {
  readonly trouble: string | undefined;
  readonly freeBytes: number;
}

export interface RestartableServer {
  /** Undefined if it does not run, or not with baton's configuration. */
  readonly pid: number | undefined;
  /** Undefined if the directory of the store is not known. */
  probeDisk(): Promise<StoreDisk | undefined>;
  restart(signal: AbortSignal): Promise<void>;
}

export interface ServerRecoveryOptions {
  /** Undefined: this host has no NATS server. */
  readonly server: RestartableServer | undefined;
  /** Why the server stores nothing. Rejects if it can't be asked. */
  readonly writeFault: (signal: AbortSignal) => Promise<string | undefined>;
  readonly clock: Clock;
  readonly log: Logger;
}

/** What is known of one process of the server. */
interface Run {
  readonly pid: number | undefined;
  readonly firstFreeBytes: number;
  hasDiskFailed: boolean;
  /** Checks in a row that have found a write fault. */
  faults: number;
}

const checkIntervalMs = 3_000;
/** One unanswered request may come from a pause of this process. */
const faultsMin = 2;
const restartIntervalMinMs = 20_000;
/** A server that starts with this much has room for baton's streams. */
const ampleBytes = 1024 ** 3;
const gainBytesMin = 16 * 1024 ** 2;

export class ServerRecovery {
  readonly #options: ServerRecoveryOptions;
  #run: Run | undefined;
  #restartedMs = Number.NEGATIVE_INFINITY;
  #trouble: string | undefined;

  constructor(options: ServerRecoveryOptions) {
    this.#options = options;
  }

  get trouble(): string | undefined {
    return this.#trouble;
  }

  /** Runs until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#options;
    while (!signal.aborted) {
      await this.#check(signal).catch((error: unknown) => {
        if (!isAbort(error, signal)) log.warn({ error }, "could not restart nats-server");
      });
      await clock.sleep(checkIntervalMs, signal).catch(() => undefined);
    }
  }

  async #check(signal: AbortSignal): Promise<void> {
    const { server, clock } = this.#options;
    const { trouble, freeBytes = ampleBytes } = (await server?.probeDisk()) ?? {};
    const run = this.#runOf(server?.pid, freeBytes);
    if (trouble !== undefined) {
      // The server continues by itself after a stall.
      run.hasDiskFailed ||= !isDiskStalled(trouble);
      return this.#note(`NATS ${trouble}`);
    }
    const cause = outdatedBy(run, freeBytes) ?? (await this.#lastingFault(run, signal));
    if (cause === undefined || server?.pid !== run.pid) return this.#note(undefined);
    if (run.pid === undefined) return this.#note(`${cause}; restart nats-server when its disk works`);
    this.#note(`${cause}; baton restarts nats-server`);
    if (clock.monotonicMs() - this.#restartedMs < restartIntervalMinMs) return;
    this.#restartedMs = clock.monotonicMs();
    await server?.restart(signal);
    this.#runOf(server?.pid, freeBytes);
  }

  #runOf(pid: number | undefined, freeBytes: number): Run {
    if (this.#run === undefined || this.#run.pid !== pid)
      this.#run = { pid, firstFreeBytes: freeBytes, hasDiskFailed: false, faults: 0 };
    return this.#run;
  }

  async #lastingFault(run: Run, signal: AbortSignal): Promise<string | undefined> {
    const fault = await this.#options.writeFault(signal).catch(() => undefined);
    run.faults = fault === undefined ? 0 : run.faults + 1;
    return run.faults < faultsMin ? undefined : `NATS has stopped storing: ${fault}`;
  }

  #note(trouble: string | undefined): void {
    if (trouble !== undefined && trouble !== this.#trouble) this.#options.log.warn(trouble);
    this.#trouble = trouble;
  }
}

/** What has happened to the disk that the running server does not notice. */
function outdatedBy({ pid, hasDiskFailed, firstFreeBytes }: Run, freeBytes: number): string | undefined {
  if (pid === undefined) return undefined;
  if (hasDiskFailed) return "the disk of NATS works again";
  const hasGrown = firstFreeBytes < ampleBytes && freeBytes >= 2 * firstFreeBytes + gainBytesMin;
  return hasGrown ? "NATS has started with too little free space" : undefined;
}
