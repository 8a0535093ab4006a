/** A lab whose instance vm-a accepts short connections, and the programs that open and watch them. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { runCommand } from "../../services/lab/command.ts";
import type { OpenLab } from "../../services/lab/directory.ts";
import { createLab, hostOf, removeLab } from "../../services/lab/lab.ts";
import { defaultOptions, type LabOptions } from "../../services/lab/options.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";

type Child = ChildProcessByStdio<Writable, Readable, null>;

export const natsServer = "10.77.0.21:4222";
const firstPort = 8_001;
/** Number of client processes, each with its own port and server. */
const openers = 2;
const cleanUpTimeoutMs = 30_000;
const answerTimeoutMs = 60_000;

export async function startBusyLab(
  options: Partial<LabOptions> & { readonly name: string },
  { say, signal }: { readonly say: (line: string) => void; readonly signal: AbortSignal },
  cleanUp: AsyncDisposableStack,
): Promise<OpenLab> {
  await removeLab(options.name, signal);
  cleanUp.defer(async () => {
    await removeLab(options.name, AbortSignal.timeout(cleanUpTimeoutMs));
  });
  const lab = await createLab({ ...defaultOptions, instances: 2, trackers: 1, ...options }, say, signal);
  await serveShortConnections(lab, cleanUp);
  return lab;
}

export async function serveShortConnections(lab: OpenLab, cleanUp: AsyncDisposableStack): Promise<void> {
  await prepareClient(lab);
  for (let index = 0; index < openers; index++) {
    const server = cleanUp.use(run(lab, "vm-a", "short-connections", "serve", String(firstPort + index)));
    await server.line();
  }
}

export interface Opened {
  readonly opened: number;
  readonly failed: number;
  readonly ms: number;
}

export async function open(lab: OpenLab, address: string, rate: number, seconds: number): Promise<readonly Opened[]> {
  const started = Array.from({ length: openers }, (_, index) =>
    run(lab, "client1", "short-connections", "connect", address, firstPort + index, rate / openers, seconds),
  );
  return (await Promise.all(started.map((one) => one.end(false)))) as Opened[];
}

/** One client has about 60,000 ports. These settings allow it to reuse a port at once instead of after a minute. */
async function prepareClient(lab: OpenLab): Promise<void> {
  for (const setting of ["ip_local_port_range=1024 65535", "tcp_max_tw_buckets=0"])
    await runCommand("ip", ["netns", "exec", hostOf(lab, "client1").namespace, "sysctl", "-qw", `net.ipv4.${setting}`]);
}

export class Running implements AsyncDisposable {
  readonly #child: Child;
  #output = "";
  #ended: Promise<void>;

  constructor(child: Child) {
    this.#child = child;
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      this.#output += text;
    });
    this.#ended = new Promise((resolve) => child.once("close", () => resolve()));
  }

  /** Waits for the first line of output. */
  async line(): Promise<void> {
    const signal = AbortSignal.timeout(answerTimeoutMs);
    await waitFor(() => this.#output.includes("\n"), {
      signal,
      timeoutMs: answerTimeoutMs,
      what: "a program's output",
    });
  }

  /** Sends a line, and returns the answer, parsed as JSON. */
  async ask(question: string): Promise<unknown> {
    this.#output = "";
    this.#child.stdin.write(`${question}\n`);
    await this.line();
    return JSON.parse(this.#output);
  }

  /** Waits for the end and returns the last line of output, parsed as JSON. `stop`: send SIGTERM first. */
  async end(stop = true): Promise<unknown> {
    if (stop) this.#child.kill("SIGTERM");
    await this.#ended;
    return JSON.parse(this.#output.trim().split("\n").at(-1) ?? "");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

export function run(lab: OpenLab, host: string, script: string, ...args: readonly (string | number)[]): Running {
  return runIn(hostOf(lab, host).namespace, script, ...args);
}

export function runIn(namespace: string, script: string, ...args: readonly (string | number)[]): Running {
  const file = join(repositoryRoot, "test/bench", `${script}.script.ts`);
  const command = ["netns", "exec", namespace, process.execPath, file, ...args.map(String)];
  return new Running(spawn("ip", command, { stdio: ["pipe", "pipe", "inherit"] }));
}

export function processOf(lab: OpenLab, service: string): number {
  return (JSON.parse(readFileSync(lab.directory.processFile(service), "utf8")) as { pid: number }).pid;
}
