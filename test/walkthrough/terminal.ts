/** A shell that runs the steps of a walkthrough, and keeps its variables and its directory between them. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { repositoryRoot } from "../check/files.ts";
import { expectShown, isRecording, isShown, transcribe } from "./output.ts";
import { type Step, write } from "./step.ts";

const repeatForMs = 90_000;
const repeatEveryMs = 1_000;
/** Shorter than a test's limit, whose message names neither the command nor its output. */
const commandLimitMs = 15 * 60_000;

export class Terminal implements AsyncDisposable {
  readonly #shell: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #ended: Promise<unknown>;

  /** `prefix` is a command that enters a host and runs its further arguments there. */
  constructor(prefix: readonly string[]) {
    // The variables of `npm test` would direct every npm in the shell to this checkout.
    const inherited = ([name]: [string, unknown]) => !/^(?:BATON_|npm_(?!config_registry)|NODE_ENV$)/.test(name);
    const env = { ...Object.fromEntries(Object.entries(process.env).filter(inherited)), NO_COLOR: "1" };
    this.#shell = spawn("setpriv", ["--pdeathsig", "KILL", ...prefix, "bash"], { cwd: repositoryRoot, env });
    this.#ended = new Promise((resolve) => this.#shell.once("exit", resolve));
    this.#lines = createInterface({ input: this.#shell.stdout })[Symbol.asyncIterator]();
    this.#shell.stderr.on("data", (chunk: Buffer) => process.stderr.write(chunk));
    // The next step reports a shell that has ended.
    this.#shell.stdin.on("error", () => undefined);
  }

  /** Throws if the result is not the expected one. Output that only differs from a page fails the test at its end. */
  async perform({ command, host = "", prints, shownAt = [], savedAs, exitCode = 0, mode }: Step): Promise<void> {
    const endMs = performance.now() + (mode === "repeated" ? repeatForMs : 0);
    for (;;) {
      const { code, output } = await this.#type(mode === "background" ? `${command} >>/run/output 2>&1 &` : command);
      if (savedAs !== undefined) await this.perform(write(savedAs, `${output}\n`));
      const isExpected = code === exitCode && (prints?.test(output) ?? true);
      const isSettled = isExpected && (isRecording || shownAt.every((place) => isShown(place, output)));
      if (isSettled || performance.now() >= endMs) {
        transcribe(`${host}# ${command}`, output);
        const expected = `${exitCode} and ${prints ?? "any output"}`;
        const failure = `${host}# ${command}\n${output}\nexit code ${code}; expected ${expected}`;
        if (isExpected) for (const place of shownAt) expectShown(place, output);
        // A recording goes on, because later steps may still print what their pages need.
        else if (isRecording) expect.soft(isExpected, failure).toBe(true);
        else throw new Error(failure);
        return;
      }
      await delay(repeatEveryMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#shell.kill("SIGKILL");
    await this.#ended;
  }

  async #type(command: string): Promise<{ code: number; output: string }> {
    const prompt = randomUUID();
    this.#shell.stdin.write(`{ ${command}\n} </dev/null 2>&1; printf '\\n${prompt}%s\\n' $?\n`);
    const lines: string[] = [];
    const late = delay(commandLimitMs, undefined, { ref: false });
    for (;;) {
      const next = await Promise.race([this.#lines.next(), late]);
      if (next === undefined) throw new Error(`not within ${commandLimitMs} ms: ${command}\n${lines.join("\n")}`);
      const { done, value } = next;
      if (done) throw new Error(`the shell has ended during: ${command}\n${lines.join("\n")}`);
      if (value.startsWith(prompt))
        return { code: Number(value.slice(prompt.length)), output: lines.join("\n").trim() };
      lines.push(value);
    }
  }
}
