/** Programs that run beside a test for minutes, and whose output the test reads meanwhile. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { killed } from "../../support/killed.ts";
import { until } from "../../support/until.ts";
import type { ClientKind } from "./clients.script.ts";

const withinMs = 90_000;

export class Program implements AsyncDisposable {
  /** Of standard output and standard error. */
  readonly lines: string[] = [];
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;

  constructor([program = "", ...args]: readonly string[]) {
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [child.stdout, child.stderr])
      createInterface(stream).on("line", (line) => this.lines.push(line));
    this.#child = child;
    this.#closed = once(child, "close");
  }

  get text(): string {
    return this.lines.join("\n");
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null;
  }

  async exitCode(): Promise<number | null> {
    await this.#closed;
    return this.#child.exitCode;
  }

  untilSaid(pattern: RegExp): Promise<void> {
    return this.until(String(pattern), () => pattern.test(this.text));
  }

  protected async until(what: string, condition: () => boolean): Promise<void> {
    await until(what, withinMs, condition).catch((error: unknown) => {
      throw new Error(`${error}\n${this.lines.slice(-40).join("\n")}`);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await killed(this.#child);
  }
}

export class Clients extends Program {
  readonly #kinds: readonly ClientKind[];

  /** `inside`: the command that enters the clients' host. */
  constructor(inside: readonly string[], address: string, ...kinds: readonly ClientKind[]) {
    super([...inside, process.execPath, join(import.meta.dirname, "clients.script.ts"), address, ...kinds]);
    this.#kinds = kinds;
  }

  get failures(): string[] {
    return this.lines.filter((line) => line.includes("failed"));
  }

  /** Returns when each kind has had this many further answers in a row from the host. */
  untilServedBy(host: string, answers = 1): Promise<void> {
    const first = this.lines.length;
    const isServed = (kind: ClientKind): boolean => {
      const last = this.lines.filter((line, index) => index >= first && line.startsWith(`${kind} `)).slice(-answers);
      return last.length === answers && last.every((line) => line === `${kind} ${host}`);
    };
    return this.until(`${host} to serve ${this.#kinds}`, () => this.#kinds.every(isServed));
  }
}
