/** Runs a suite in a process of its own, prints its output, and counts its tests. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { stripVTControlCharacters } from "node:util";
import { repositoryRoot } from "../check/files.ts";
import { prioritiseSession } from "./session-priority.ts";
import { oneFailure, readLastLine, sum, type Tally, tallyOf } from "./tally.ts";

export interface SuiteOptions {
  readonly environment?: NodeJS.ProcessEnv;
  readonly limitMinutes?: number;
  /** Gets both outputs of the suite. Without it, they are printed. */
  readonly write?: (output: Buffer | string) => void;
  /**
   * The suite gets a session of its own. Linux shares the processors among sessions, and each service of a lab has one. Suites
   * in one session would together get as much time as one service.
   */
  readonly isOneOfMany?: boolean;
  /** The priority of that session. A negative one needs root. */
  readonly nice?: number;
  /** A script runs at a lower priority than the suites beside it. */
  readonly isYielding?: boolean;
  /** Vitest prints a line for each file, and details only for failures. */
  readonly isBrief?: boolean;
}

/** Time between SIGTERM and SIGKILL for a suite that takes too long. */
const killGraceMs = 10_000;
const reporters = ["default", "json", "./test/run/failure-reporter.ts", "./test/run/times.ts"];
/** Vitest lists each test that is slower than the threshold. */
const briefOptions = ["--silent=passed-only", `--slowTestThreshold=${2 ** 31 - 1}`];

/** For a script whose last line is "N passed, N failed". */
export async function runScript(path: string, options: SuiteOptions = {}): Promise<Tally> {
  const priority = options.isYielding ? ["nice"] : [];
  return await counted([...priority, process.execPath, path], options, readLastLine);
}

/** `filters`: parts of the paths of test files. Without one, the whole projects run. */
export async function runVitest(
  projects: readonly string[],
  filters: readonly string[],
  options: SuiteOptions = {},
): Promise<Tally> {
  await using directory = await mkdtempDisposable(join(tmpdir(), "baton-test-"));
  const report = join(directory.path, "report.json");
  const command = [
    ...(projects.some((name) => name.startsWith("containers")) ? ["sh", "test/containers/engine/run"] : []),
    ...[process.execPath, "node_modules/vitest/vitest.mjs", "run", `--outputFile.json=${report}`],
    ...projects.map((name) => `--project=${name}`),
    ...reporters.map((name) => `--reporter=${name}`),
    ...(options.isBrief ? briefOptions : []),
    ...filters,
  ];
  return await counted(command, options, () =>
    existsSync(report) ? tallyOf(JSON.parse(readFileSync(report, "utf8"))) : undefined,
  );
}

/** Ctrl-C does not reach another session. */
function interruptAtExit(child: ChildProcess): Disposable {
  const interrupt = (): void => {
    if (child.pid !== undefined && child.exitCode === null && child.signalCode === null)
      process.kill(-child.pid, "SIGINT");
  };
  process.on("exit", interrupt);
  return { [Symbol.dispose]: () => void process.off("exit", interrupt) };
}

/** Vitest writes colours into a pipe too. NO_COLOR would prevent that, but it would also reach the programs under test. */
function onLine(output: Readable, hasColours: boolean, write: (line: string) => void): void {
  createInterface(output).on("line", (line) => write(`${hasColours ? line : stripVTControlCharacters(line)}\n`));
}

/** A program that fails without a failed test, or leaves no result, counts as one failure. */
async function counted(
  [program = "", ...args]: readonly string[],
  { environment, limitMinutes, write, isOneOfMany = false, nice = 0 }: SuiteOptions,
  read: (lastOutput: string) => Tally | undefined,
): Promise<Tally> {
  const hasColours = process.stdout.isTTY && !write;
  const env = { ...process.env, ...(hasColours && { FORCE_COLOR: "1" }), ...environment };
  const child = spawn(program, args, {
    cwd: repositoryRoot,
    env,
    stdio: ["ignore", "pipe", "pipe"],
    detached: isOneOfMany,
  });
  if (isOneOfMany && child.pid !== undefined && nice !== 0) prioritiseSession(child.pid, nice);
  using _interrupts = isOneOfMany ? interruptAtExit(child) : undefined;
  const print = write ?? ((output: Buffer | string): void => void process.stdout.write(output));
  onLine(child.stderr, hasColours, write ?? ((line) => process.stderr.write(line)));
  // A process that a test has left behind may keep the standard error open.
  const ended = Promise.all([once(child, "exit"), once(child.stdout, "close")]).finally(() => child.stderr.destroy());
  let lastOutput = "";
  onLine(child.stdout, hasColours, (line) => {
    lastOutput = `${lastOutput}${line}`.slice(-1_000);
    print(line);
  });
  const end = (): void => {
    print(`${args.join(" ")} took longer than ${limitMinutes} minutes\n`);
    child.kill("SIGTERM");
    setTimeout(() => child.kill("SIGKILL"), killGraceMs).unref();
  };
  using _limit = limitMinutes === undefined ? undefined : setTimeout(end, limitMinutes * 60_000);
  const [[code]] = await ended;
  const tally = read(lastOutput) ?? oneFailure;
  return code === 0 || tally.failed > 0 ? tally : sum([tally, oneFailure]);
}
