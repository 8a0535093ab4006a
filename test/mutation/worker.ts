/** Keeps a vitest process for trials, and replaces it when a mutant has made it crash, loop or hang. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { repositoryRoot } from "../check/files.ts";
import { type Outcome, socketPath, type Trial } from "./trial.ts";

const pollMs = 250;
/** The runner gets so long to end a loop by itself. */
const graceMs = 2_000;
/** Each trial imports its test file again, and Node.js never frees a module. */
const trialsPerProcess = 3_000;
export const generousLimits: Trial["limits"] = { processorMs: 300_000, idleMs: 300_000 };

interface Session {
  readonly pid: number;
  readonly socket: Socket;
  readonly lines: AsyncIterator<string>;
  readonly loaded: Set<string>;
  trials: number;
}

/** Only the differences of two readings have a meaning. */
function timesOf(pid: number): Trial["limits"] {
  const [runningNs = 0, queuedNs = 0] = readFileSync(`/proc/${pid}/schedstat`, "utf8").split(" ").map(Number);
  return { processorMs: runningNs / 1e6, idleMs: performance.now() - (runningNs + queuedNs) / 1e6 };
}

async function excess(pid: number, { limits }: Trial, signal: AbortSignal): Promise<"looped" | "hung"> {
  const began = timesOf(pid);
  for (;;) {
    await delay(pollMs, undefined, { signal });
    const now = timesOf(pid);
    if (now.processorMs - began.processorMs > limits.processorMs + graceMs) return "looped";
    if (now.idleMs - began.idleMs > limits.idleMs) return "hung";
  }
}

export class Worker implements Disposable {
  readonly #directory: string;
  #vitest: ChildProcess | undefined;
  #session: Session | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async run(trial: Trial): Promise<Outcome> {
    if (this.#session && ++this.#session.trials > trialsPerProcess) this.stop();
    this.#session ??= await this.#start();
    const session = this.#session;
    // Modules load without a mutant, because later trials use them too.
    if (!session.loaded.has(trial.file))
      await this.#request(session, { file: trial.file, tests: ["none"], limits: generousLimits });
    session.loaded.add(trial.file);
    return this.#request(session, trial);
  }

  async #request({ pid, socket, lines }: Session, trial: Trial): Promise<Outcome> {
    const answered = new AbortController();
    socket.write(`${JSON.stringify(trial)}\n`);
    const answer = await Promise.race([
      lines.next().then(({ value }) => JSON.parse(value) as Outcome),
      excess(pid, trial, answered.signal),
    ]).catch(() => "crashed" as const);
    answered.abort();
    if (typeof answer !== "string") return answer;
    this.stop();
    return { result: answer, tests: [], shared: [] };
  }

  async #start(): Promise<Session> {
    const server = createServer().listen(socketPath(this.#directory));
    const vitest = [process.execPath, "node_modules/vitest/vitest.mjs", "run", "--configLoader", "native"];
    // `timeout 0` only makes a process group. A new session, as with `detached`, would escape the caller's `nice`.
    this.#vitest = spawn("timeout", ["0", ...vitest, "--config", "test/mutation/vitest.config.ts"], {
      cwd: repositoryRoot,
      env: { ...process.env, MUTATION_DIRECTORY: this.#directory, TMPDIR: this.#directory },
      stdio: ["ignore", "ignore", "inherit"],
    });
    const ended = once(this.#vitest, "exit").then(() => Promise.reject(new Error("vitest has ended at its start")));
    const [socket] = (await Promise.race([once(server, "connection"), ended]).finally(() => server.close())) as [
      Socket,
    ];
    socket.on("error", () => socket.destroy());
    const lines = createInterface(socket)[Symbol.asyncIterator]();
    const pid = Number((await lines.next()).value);
    // Fails if the kernel lacks these statistics.
    timesOf(pid);
    return { pid, socket, lines, loaded: new Set(), trials: 0 };
  }

  /** Also ends the servers that tests have started. The next trial gets a new process. */
  stop(): void {
    const { pid, exitCode, signalCode } = this.#vitest ?? {};
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, "SIGKILL");
    this.#session?.socket.destroy();
    this.#vitest = undefined;
    this.#session = undefined;
  }

  [Symbol.dispose](): void {
    this.stop();
  }
}
