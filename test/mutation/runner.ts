/** Runs in vitest's worker, and makes the trials that `worker.ts` requests. Modules stay loaded, so most take milliseconds. */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { registerHooks, stripTypeScriptTypes } from "node:module";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type RunnerTask, TestRunner, vi } from "vitest";
import { startTests } from "vitest/internal/browser";
import "../support/property-seed.ts";
import { processorMs, Switches } from "./switches.ts";
import { codePath, type Outcome, socketPath, type TestRecord, type Trial } from "./trial.ts";

const directory = process.env["MUTATION_DIRECTORY"] ?? "";
const switches = new Switches();
Object.assign(globalThis, { mutation: switches });

registerHooks({
  load(url, context, next) {
    if (!/\.ts(\?|$)/.test(url)) return next(url, context);
    const code = codePath(directory, fileURLToPath(url));
    if (!existsSync(code)) {
      writeFileSync(`${code}.new`, stripTypeScriptTypes(readFileSync(fileURLToPath(url), "utf8")));
      renameSync(`${code}.new`, code);
    }
    return { format: "module", source: readFileSync(code), shortCircuit: true };
  },
});

let imports = 0;
const { hrtime } = process;
const nowMs = (): number => Number(hrtime.bigint()) / 1e6;

class TrialRunner extends TestRunner {
  readonly tests: TestRecord[] = [];
  /** What the file reaches outside of its tests may matter to each of them. */
  readonly shared = new Set<number>();
  failedTest: string | undefined;
  #began = { processorMs: 0, atMs: 0 };

  override trace = <T>(_name: string, attributes: unknown, work?: () => T): T => (work ?? (attributes as () => T))();

  override importFile(path: string): Promise<unknown> {
    switches.reached = this.shared;
    return import(`${path}?trial=${imports++}`);
  }

  override async onBeforeRunTask(test: RunnerTask): Promise<void> {
    await super.onBeforeRunTask(test);
    if (test.mode !== "run") return;
    switches.reached = new Set();
    this.#began = { processorMs: processorMs(), atMs: nowMs() };
  }

  override onAfterRunTask(test: RunnerTask): void {
    super.onAfterRunTask(test);
    const costs = { processorMs: processorMs() - this.#began.processorMs, elapsedMs: nowMs() - this.#began.atMs };
    const hasFailed = test.result?.state === "fail";
    if (hasFailed) this.failedTest ??= test.id;
    else this.tests.push({ id: test.id, reached: [...switches.reached], ...costs });
    if (hasFailed && switches.active !== undefined) this.cancel("test-failure");
    switches.reached = this.shared;
  }
}

// biome-ignore lint/style/noDefaultExport: vitest loads the default export
export default class TrialServer extends TestRunner {
  #uncaught = 0;

  async onBeforeCollect(): Promise<void> {
    for (const event of ["uncaughtException", "unhandledRejection"])
      process.removeAllListeners(event).on(event, () => this.#uncaught++);
    const socket = connect(socketPath(directory));
    socket.write(`${process.pid}\n`);
    for await (const line of createInterface(socket))
      socket.write(`${JSON.stringify(await this.#make(JSON.parse(line)))}\n`);
    process.kill(0, "SIGKILL");
  }

  async #make({ file, tests, mutant, limits }: Trial): Promise<Outcome> {
    const runner = new TrialRunner(this.config);
    this.#uncaught = 0;
    switches.active = mutant;
    switches.deadlineMs = processorMs() + limits.processorMs;
    const [task] = await startTests([{ filepath: file, ...(tests && { testIds: [...tests] }) }], runner);
    vi.useRealTimers().restoreAllMocks();
    await setImmediate();
    switches.active = undefined;
    const result = task?.result?.state === "fail" || this.#uncaught > 0 ? "failed" : "passed";
    return { result, failedTest: runner.failedTest, tests: runner.tests, shared: [...runner.shared] };
  }
}
