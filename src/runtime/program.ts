/** Runs another program to its end, within limits of time and output. */
import { spawn } from "node:child_process";

export interface ProgramOptions {
  readonly input?: string;
  /** Added to the environment of this process. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** False: the program stays in this process's group, and ends when somebody kills that group. */
  readonly ownGroup?: boolean;
}

export interface ProgramRun {
  /** The exit code, or why there is none, as in "did not finish within 100 ms". */
  readonly end: number | string;
  readonly stdout: string;
  /** Only its beginning and its end. */
  readonly stderr: string;
}

const stdoutCharactersMax = 16 * 1024 * 1024;
/** Of each end. Some programs name the cause first, and others last. */
const stderrCharactersMax = 400;

/** Ends the program and the processes that it has started if the time is up. Throws only the abort reason. */
export async function runProgram(
  [program = "", ...args]: readonly string[],
  options: ProgramOptions,
): Promise<ProgramRun> {
  const { input = "", variables, timeoutMs, signal, ownGroup = true } = options;
  signal.throwIfAborted();
  const { promise, resolve } = Promise.withResolvers<ProgramRun["end"]>();
  const child = spawn(program, args, { detached: ownGroup, env: { ...process.env, ...variables } });
  const stop = (why: string): void => {
    resolve(why);
    try {
      if (child.pid !== undefined) process.kill(ownGroup ? -child.pid : child.pid, "SIGKILL");
    } catch {
      // All its processes have just ended.
    }
  };
  let stdout = "";
  let stderr = "";
  child.stdout.setEncoding("utf8").on("data", (piece: string) => {
    stdout += piece;
    if (stdout.length > stdoutCharactersMax) stop(`printed more than ${stdoutCharactersMax} characters`);
  });
  child.stderr.setEncoding("utf8").on("data", (piece: string) => {
    stderr += piece;
    if (stderr.length > 2 * stderrCharactersMax)
      stderr = `${stderr.slice(0, stderrCharactersMax)}…${stderr.slice(-stderrCharactersMax)}`;
  });
  // A program need not read its input.
  child.stdin.on("error", () => undefined).end(input);
  child.on("error", (error: NodeJS.ErrnoException) => resolve(`can't be started (${program}: ${error.code})`));
  child.on("close", (code, name) => resolve(code ?? `was ended by ${name}`));
  const timer = setTimeout(() => stop(`did not finish within ${timeoutMs} ms`), timeoutMs);
  const abort = (): void => stop("was stopped");
  signal.addEventListener("abort", abort);
  const end = await promise;
  clearTimeout(timer);
  signal.removeEventListener("abort", abort);
  signal.throwIfAborted();
  return { end, stdout, stderr };
}

/** Continues a sentence about the program. It has one line. */
export function failureText({ end, stderr }: ProgramRun): string {
  const how = typeof end === "number" ? `ended with exit code ${end}` : end;
  return [how, stderr.replaceAll(/\p{Cc}+/gu, " ").trim()].filter((part) => part !== "").join(": ");
}
