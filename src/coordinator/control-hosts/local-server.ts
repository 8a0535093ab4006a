/** The nats-server of this host: writes its configuration, and makes it reload or restart. */
import { execFile, spawn } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { greetingOf } from "../../cluster/bus/nats-greeting.ts";
import { natsProgram } from "../../cluster/bus/nats-program.ts";
import type { Clock } from "../../runtime/clock.ts";
import { modifiedAtMs, readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";
import type { Logger } from "../../runtime/log.ts";
import { readPid } from "../../runtime/pid-file.ts";
import { filesWritten } from "../../runtime/small-files.ts";
import type { HostKeys } from "./host-keys.ts";
import { clusterNameOf, configured, hasSection, routeFiles, storeDirectoryIn, withoutPeers } from "./nats-conf.ts";
import type { ControlHost, ServerSetting } from "./plan.ts";
import type { RestartableServer, StoreDisk } from "./server-recovery.ts";
import { StoreDiskProbe } from "./store-disk.ts";

export interface LocalServerOptions {
  /** nats.conf. */
  readonly file: string;
  /** The part of it that names the members. */
  readonly usersFile: string;
  readonly pidFile: string;
  /** The coordinator may write below it. */
  readonly stateDirectory: string;
  /** Whether systemd runs the services, and so starts nats-server again. */
  readonly isSupervised: boolean;
  readonly clock: Clock;
  readonly log: Logger;
}

export interface ServerTask {
  readonly host: ControlHost;
  readonly keys: HostKeys;
  readonly setting: ServerSetting;
}

/** Time that another supervisor gets to start the server again. */
const supervisorWaitMs = 2_000;
/** A server that has been started may take this long to listen. */
const startMs = 30_000;
/** A server that ends within this time after a change of its files has crashed at the reload. */
const reloadMs = 5_000;
/** After a failed write, nats-server 2.9 does not end at SIGTERM. */
const stopMs = 10_000;
const pollMs = 100;

/** Returns false if the files were as they should be. */
export function writeServerFiles(file: string, { host, keys, setting }: ServerTask): boolean {
  const routes = routeFiles(dirname(file));
  const peers = setting.peers?.map(({ routeCertificate }) => `${routeCertificate.trim()}\n`).join("");
  const texts: readonly (readonly [string, string])[] = [
    ...(peers === undefined
      ? []
      : ([
          [routes.certificate, keys.route.certificate],
          [routes.key, keys.route.key],
          [routes.peers, peers],
        ] as const)),
    [file, configured(readConf(file), host, setting, routes)],
  ];
  const changed = texts.filter(([path, text]) => readDurableFile(path) !== text);
  for (const [path, text] of changed) writeDurableFile(path, text);
  return changed.length > 0;
}

function readConf(file: string): string {
  const text = readDurableFile(file);
  if (text === undefined) throw new Error(`${file} does not exist`);
  return text;
}

export class LocalServer implements RestartableServer {
  readonly #options: LocalServerOptions;
  readonly #disk: StoreDiskProbe;
  /** An earlier process may have written the files and ended before the signal. */
  #needsReload = true;
  /** Id of the server that was told to end. */
  #stopped: string | undefined;
  #startDueMs: number | undefined;
  #killedPid: number | undefined;
  #needsStop = false;
  #wasRunning = false;
  #hasCrashed = false;

  constructor(options: LocalServerOptions) {
    this.#options = options;
    this.#disk = new StoreDiskProbe(options.file, options.stateDirectory);
  }

  get file(): string {
    return this.#options.file;
  }

  /** Whether the server has the store that the cluster began with. */
  get isFirstGeneration(): boolean {
    return !hasSection(readConf(this.file));
  }

  /** Whether the running server has read this configuration, and not another one. */
  usesFile(): boolean {
    return this.pid !== undefined;
  }

  get pid(): number | undefined {
    try {
      const pid = readPid(this.#options.pidFile);
      const words = readFileSync(`/proc/${pid}/cmdline`, "utf8").split(/[\0=]/);
      const isOwn = words.some((word) => word.endsWith(".conf") && resolve(dirname(this.file), word) === this.file);
      return isOwn ? pid : undefined;
    } catch {
      return undefined;
    }
  }

  probeDisk(): Promise<StoreDisk | undefined> {
    return this.#disk.probe();
  }

  /** Resolves when a new server runs. */
  async restart(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const { pid } = this;
    if (pid === undefined) return;
    process.kill(pid, "SIGTERM");
    const killAtMs = clock.monotonicMs() + stopMs;
    while (this.pid === pid && clock.monotonicMs() < killAtMs) await clock.sleep(pollMs, signal);
    if (this.pid === pid) process.kill(pid, "SIGKILL");
    await this.#awaitSuccessor(pid, signal);
  }

  /** At SIGTERM the server would wait for its disk, and serve its clients meanwhile. */
  kill(): void {
    const { pid } = this;
    if (pid === undefined) return;
    process.kill(pid, "SIGKILL");
    this.#killedPid = pid;
  }

  start(signal: AbortSignal): Promise<void> {
    return this.#awaitSuccessor(this.#killedPid, signal);
  }

  async #awaitSuccessor(pid: number | undefined, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    this.#startDueMs = undefined;
    const giveUpAtMs = clock.monotonicMs() + 2 * startMs;
    while ((this.pid ?? pid) === pid) {
      if (clock.monotonicMs() > giveUpAtMs) throw new Error("nats-server has not started again");
      this.#startUnlessSupervised();
      await clock.sleep(pollMs, signal);
    }
    this.#startDueMs = undefined;
  }

  /**
   * Call it at intervals. nats-server 2.15 can crash if a client subscribes during a reload. A server that ends at another time,
   * and not during a move, may have been stopped on purpose.
   */
  hasCrashed(isMoving: boolean): boolean {
    const { file, usersFile, clock } = this.#options;
    const isRunning = this.usesFile();
    const isFresh = (path: string): boolean => Math.abs(clock.nowMs() - (modifiedAtMs(path) ?? 0)) < reloadMs;
    if (this.#wasRunning && !isRunning) this.#hasCrashed ||= isMoving || [file, usersFile].some(isFresh);
    this.#wasRunning = isRunning;
    return this.#hasCrashed;
  }

  /**
   * Takes the next step, and returns true if the server runs with the setting. `isAwaited`: an earlier process may have stopped
   * the server, and nobody else may start it.
   */
  async ensure(task: ServerTask, isAwaited: boolean, signal: AbortSignal): Promise<boolean> {
    if (writeServerFiles(this.file, task)) this.#needsReload = true;
    await filesWritten(...Object.values(routeFiles(dirname(this.file))), this.file, this.#options.usersFile);
    const greeting = await greetingOf(task.host.endpoints.nats, signal);
    if (greeting === undefined) {
      if (isAwaited || this.#stopped !== undefined) this.#startUnlessSupervised();
      return false;
    }
    if (greeting.server_id === this.#stopped) return false;
    this.#stopped = undefined;
    this.#hasCrashed = false;
    this.#startDueMs = undefined;
    if (greeting.cluster !== clusterNameOf(task.setting)) {
      this.#stop(greeting.server_id);
      return false;
    }
    if (this.#needsReload && task.setting.peers !== undefined) process.kill(readPid(this.#options.pidFile), "SIGHUP");
    this.#needsReload = false;
    return true;
  }

  /** After the host has left. A reload can't close the port of the routes, so the server ends. */
  async leave(): Promise<void> {
    const text = readConf(this.file);
    if (withoutPeers(text) !== text) {
      writeDurableFile(this.file, withoutPeers(text));
      this.#needsStop = true;
    }
    if (!this.#needsStop) return;
    await filesWritten(this.file);
    this.#needsStop = false;
    if (this.usesFile()) process.kill(readPid(this.#options.pidFile), "SIGTERM");
  }

  /** JetStream would take minutes to flush a new store. */
  async flush(signal: AbortSignal): Promise<void> {
    const directory = storeDirectoryIn(readConf(this.file));
    await promisify(execFile)("sync", ["--file-system", directory], { signal }).catch((error: unknown) => {
      signal.throwIfAborted();
      this.#options.log.warn({ error, directory }, "could not flush the new store to the disk");
    });
  }

  #stop(id: string): void {
    if (!this.usesFile()) throw new Error(`the nats-server of this host was not started with ${this.file}`);
    const pid = readPid(this.#options.pidFile);
    this.#options.log.info({ pid }, "restarting nats-server for the next generation of the store");
    process.kill(pid, "SIGTERM");
    this.#stopped = id;
  }

  #startUnlessSupervised(): void {
    const { isSupervised, pidFile, clock, log } = this.#options;
    if (isSupervised || this.usesFile()) return;
    this.#startDueMs ??= clock.monotonicMs() + supervisorWaitMs;
    if (clock.monotonicMs() < this.#startDueMs) return;
    this.#startDueMs = clock.monotonicMs() + startMs;
    const logFile = join(dirname(pidFile), "nats-server.log");
    mkdirSync(dirname(logFile), { recursive: true });
    const output = openSync(logFile, "a");
    const program = natsProgram()?.path ?? "nats-server";
    const child = spawn(program, ["--config", this.file], { detached: true, stdio: ["ignore", output, output] });
    child.once("error", (error) => log.error({ error }, "could not start nats-server"));
    child.unref();
    closeSync(output);
    log.warn({ pid: child.pid, logFile }, "started nats-server, because nothing else has started it again");
  }
}
