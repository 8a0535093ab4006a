/** Starts the measuring client and the measured server as separate processes. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import type {
  Command,
  DatagramSummary,
  DatagramsCommand,
  Kind,
  KindSummary,
  OpenCommand,
  Report,
  Visit,
} from "./protocol.ts";

type Process = ChildProcessByStdio<Writable, Readable, Readable>;

/** TypeScript in a checkout, JavaScript in the package. */
const extension = import.meta.url.endsWith(".ts") ? "ts" : "js";
const clientProgram = fileURLToPath(new URL(`client.${extension}`, import.meta.url));
export const serverProgram: string = fileURLToPath(new URL(`server.${extension}`, import.meta.url));
const startTimeoutMs = 60_000;
const mostErrorBytes = 65_536;

/** `prefix`: the command that runs the server at the right place, such as `ip netns exec NAME`. */
export async function startServer(prefix: readonly string[], name: string, address?: string): Promise<AsyncDisposable> {
  const child = start([...prefix, process.execPath, serverProgram, name, ...(address === undefined ? [] : [address])]);
  const errors = collectErrors(child);
  const ready = new Promise<void>((resolve, reject) => {
    const timer = setTimeout(
      () => reject(new Error(`server ${name} is not ready after ${startTimeoutMs} ms`)),
      startTimeoutMs,
    );
    createInterface({ input: child.stdout }).once("line", () => {
      clearTimeout(timer);
      resolve();
    });
    child.once("exit", (code) => {
      clearTimeout(timer);
      reject(new Error(`server ${name} exited with code ${code}: ${errors()}`));
    });
    child.once("error", reject);
  });
  await ready.catch(async (error: unknown) => {
    await ended(child);
    throw error;
  });
  return { [Symbol.asyncDispose]: () => ended(child) };
}

export class Client implements AsyncDisposable {
  readonly #child: Process;
  readonly #errors: () => string;
  readonly #waiting = new Map<number, { resolve: (value: unknown) => void; reject: (error: Error) => void }>();
  #nextId = 1;

  constructor(prefix: readonly string[]) {
    this.#child = start([...prefix, process.execPath, clientProgram]);
    this.#errors = collectErrors(this.#child);
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.#answered(line));
    this.#child.once("exit", (code) => this.#failAll(`the client exited with code ${code}: ${this.#errors()}`));
    this.#child.once("error", (error) => this.#failAll(error.message));
    this.#child.stdin.on("error", (error) => this.#failAll(error.message));
  }

  /** Resolves when every connection has been greeted by the server or has failed, or at once with `eager`. */
  open(command: Omit<OpenCommand, "do">): Promise<readonly KindSummary[]> {
    return this.#ask({ do: "open", ...command }) as Promise<readonly KindSummary[]>;
  }

  ping(group: string): Promise<readonly KindSummary[]> {
    return this.#ask({ do: "ping", group }) as Promise<readonly KindSummary[]>;
  }

  close(group: string, kind?: Kind): Promise<readonly KindSummary[]> {
    return this.#ask({ do: "close", group, ...(kind === undefined ? {} : { kind }) }) as Promise<
      readonly KindSummary[]
    >;
  }

  reset(group: string): Promise<readonly KindSummary[]> {
    return this.#ask({ do: "reset", group }) as Promise<readonly KindSummary[]>;
  }

  /** Begins UDP flows. */
  async datagrams(command: Omit<DatagramsCommand, "do">): Promise<void> {
    await this.#ask({ do: "datagrams", ...command });
  }

  collect(group: string, { end }: { readonly end: boolean }): Promise<DatagramSummary> {
    return this.#ask({ do: "collect", group, end }) as Promise<DatagramSummary>;
  }

  async mark(): Promise<void> {
    await this.#ask({ do: "mark" });
  }

  async forget(group: string): Promise<void> {
    await this.#ask({ do: "forget", group });
  }

  async visit(to: string, everyMs: number): Promise<void> {
    await this.#ask({ do: "visit", to, everyMs });
  }

  rest(): Promise<readonly Visit[]> {
    return this.#ask({ do: "rest" }) as Promise<readonly Visit[]>;
  }

  report(options: { readonly group?: string; readonly records?: boolean } = {}): Promise<Report> {
    return this.#ask({ do: "report", ...options }) as Promise<Report>;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return ended(this.#child);
  }

  #ask(command: Command): Promise<unknown> {
    const id = this.#nextId++;
    return new Promise((resolve, reject) => {
      if (this.#child.exitCode !== null) return reject(new Error(`the client has exited: ${this.#errors()}`));
      this.#waiting.set(id, { resolve, reject });
      this.#child.stdin.write(`${JSON.stringify({ id, ...command })}\n`);
      return undefined;
    });
  }

  #answered(line: string): void {
    const reply = JSON.parse(line) as { id: number; ok: boolean; result?: unknown; error?: string };
    const waiting = this.#waiting.get(reply.id);
    this.#waiting.delete(reply.id);
    if (reply.ok) waiting?.resolve(reply.result);
    else waiting?.reject(new Error(reply.error));
  }

  #failAll(reason: string): void {
    for (const { reject } of this.#waiting.values()) reject(new Error(reason));
    this.#waiting.clear();
  }
}

function start(command: readonly string[]): Process {
  const [program = "", ...args] = command;
  // The child gets its own process group, so that Ctrl-C reaches only the parent, which then stops the child in order.
  return spawn(program, args, { stdio: ["pipe", "pipe", "pipe"], detached: true });
}

function collectErrors(child: Process): () => string {
  let text = "";
  child.stderr.on("data", (piece: Buffer) => {
    text = `${text}${piece.toString()}`.slice(-mostErrorBytes);
  });
  return () => text.trim();
}

/** Stops a child process. Both programs exit when their stdin ends. */
function ended(child: Process): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return Promise.resolve();
  return new Promise((resolve) => {
    child.once("exit", () => resolve());
    child.stdin.end();
    child.kill("SIGTERM");
  });
}
