/**
 * Names the trouble of a NATS server that can't store, and restarts the server of this host once its disk works again.
 * nats-server does not recover from a failed write. It also limits its storage by the space that was free at its start.
 *
 * A server whose disk stalls is killed if the other servers can go on without it. It would stay in the cluster, and its readers
 * would get heartbeats but no new messages. The other servers would also give it new readers, which then get nothing.
 */

import { isDiskStalled } from "../../core/status/disk-trouble.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort } from "../../runtime/retry.ts";

export interface StoreDisk {
  readonly trouble: string | undefined;
  /** Undefined while the disk stalls. */
  readonly freeBytes?: number;
}

export interface RestartableServer {
  /** Undefined if it does not run, or not with baton's configuration. */
  readonly pid: number | undefined;
  /** Undefined if the directory of the store is not known. */
  probeDisk(): Promise<StoreDisk | undefined>;
  restart(signal: AbortSignal): Promise<void>;
  /** Does not wait, because the process ends only when its writes return. */
  kill(): void;
  /** After {@link kill}. Resolves when a new server runs. */
  start(signal: AbortSignal): Promise<void>;
}

export interface ServerRecoveryOptions {
  /** Undefined: this host has no NATS server. */
  readonly server: RestartableServer | undefined;
  /** Why the server stores nothing. Rejects if it can't be asked. */
  readonly writeFault: (signal: AbortSignal) => Promise<string | undefined>;
  /** Whether the servers of hosts without a trouble are a majority. Default: no. */
  readonly isDispensable?: () => boolean;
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
  #isKilled = false;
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
    if (isDiskStalled(trouble)) {
      this.#note(`NATS ${trouble}`);
      return this.#killIfDispensable();
    }
    if (this.#isKilled) {
      this.#isKilled = false;
      await server?.start(signal);
    }
    const run = this.#runOf(server?.pid, freeBytes);
    if (trouble !== undefined) {
      run.hasDiskFailed = true;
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

  #killIfDispensable(): void {
    const { server, isDispensable, log } = this.#options;
    if (server?.pid === undefined || isDispensable?.() !== true) return;
    if (!this.#isKilled) log.warn("killing nats-server, so that its clients use the other servers");
    this.#isKilled = true;
    server.kill();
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
