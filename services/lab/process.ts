/**
 * Starts, identifies and ends the processes of a lab.
 *
 * The kernel reuses pids, so a service is identified by its pid and start time. Any other process belongs to the lab if
 * it runs in one of the lab's namespaces.
 */
import { type ChildProcess, spawn } from "node:child_process";
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../src/runtime/retry.ts";
import { LabError } from "./lab-error.ts";
import { namespaceDirectory } from "./network.ts";

export interface ProcessIdentity {
  readonly pid: number;
  /** Clock ticks between the boot of the machine and the start of the process (proc(5), field 22 of stat). */
  readonly startTicks: string;
}

export type ProcessState = "running" | "paused" | "gone";

const goneTimeoutMs = 5_000;

export interface Launch {
  readonly namespace: string;
  readonly command: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly logFile: string;
  readonly processFile: string;
}

/** Starts a process that continues to run when this one exits. */
export function launch(options: Launch): ProcessIdentity {
  const log = openSync(options.logFile, "a");
  try {
    const child = spawn("ip", ["netns", "exec", options.namespace, ...options.command], {
      detached: true,
      stdio: ["ignore", log, log],
      env: options.env,
      cwd: "/",
    });
    child.on("error", () => child.unref());
    child.unref();
    const identity = identify(child, `${options.command.join(" ")} did not start: see ${options.logFile}`);
    writeFileSync(options.processFile, `${JSON.stringify(identity)}\n`);
    return identity;
  } finally {
    closeSync(log);
  }
}

/** Throws `failure` if the process does not exist. */
export function identify({ pid }: ChildProcess, failure: string): ProcessIdentity {
  const stat = pid === undefined ? undefined : readStat(pid);
  if (pid === undefined || stat === undefined) throw new LabError(failure);
  return { pid, startTicks: stat.startTicks };
}

/** Returns undefined if the service was never started, or was stopped by a command. */
export function readProcessFile(file: string): ProcessIdentity | undefined {
  if (!existsSync(file)) return undefined;
  return JSON.parse(readFileSync(file, "utf8")) as ProcessIdentity;
}

export function stateOf(identity: ProcessIdentity): ProcessState {
  const stat = readStat(identity.pid);
  if (stat === undefined || stat.startTicks !== identity.startTicks || stat.state === "Z") return "gone";
  return stat.state === "T" ? "paused" : "running";
}

/**
 * A kernel with autogroups (sched(7)) divides the processors among sessions, and a nice value counts only within its session.
 * Each launched process has a session of its own.
 */
export function setSessionNice(identity: ProcessIdentity, nice: number): void {
  if (stateOf(identity) === "gone") return;
  try {
    writeFileSync(`/proc/${identity.pid}/autogroup`, String(nice), { flag: "r+" });
  } catch {
    // The kernel has no autogroups, or this process may not raise priorities. The lab works without them.
  }
}

/** Does nothing if the process has ended. */
export function signalProcess(identity: ProcessIdentity, signal: NodeJS.Signals): void {
  if (stateOf(identity) !== "gone") send(identity.pid, signal);
}

/** Signals a launched process and its children. keepalived does its work in a child. */
export function signalGroup(identity: ProcessIdentity, signal: NodeJS.Signals): void {
  if (stateOf(identity) !== "gone") send(-identity.pid, signal);
}

function send(target: number, signal: NodeJS.Signals): void {
  try {
    process.kill(target, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Kills all processes in these namespaces and waits until they have ended. */
export async function killAllIn(namespaces: readonly string[], signal: AbortSignal): Promise<void> {
  const inodes = new Set(namespaces.flatMap((name) => inodeOf(join(namespaceDirectory, name))));
  await waitFor(
    () => {
      const found = processesIn(inodes);
      for (const identity of found) signalProcess(identity, "SIGKILL");
      return found.length === 0;
    },
    { signal, timeoutMs: goneTimeoutMs, what: `all processes in ${namespaces.join(", ")} to end` },
  );
}

function processesIn(inodes: ReadonlySet<number>): readonly ProcessIdentity[] {
  return readdirSync("/proc").flatMap((entry) => {
    const pid = Number(entry);
    if (!Number.isInteger(pid) || pid === process.pid || !inodes.has(networkInodeOf(pid))) return [];
    const stat = readStat(pid);
    return stat === undefined || stat.state === "Z" ? [] : [{ pid, startTicks: stat.startTicks }];
  });
}

/** Returns 0 if the process has ended or is not accessible. The link has the form "net:[4026531840]". */
function networkInodeOf(pid: number): number {
  try {
    return Number(/\[(\d+)\]/.exec(readlinkSync(`/proc/${pid}/ns/net`))?.[1] ?? 0);
  } catch {
    return 0;
  }
}

function inodeOf(path: string): number[] {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat === undefined ? [] : [stat.ino];
}

function readStat(pid: number): { state: string; startTicks: string } | undefined {
  let text: string;
  try {
    text = readFileSync(`/proc/${pid}/stat`, "utf8");
  } catch {
    return undefined;
  }
  // The second field is the program's name in parentheses, which may itself contain spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  return { state: fields[0] ?? "", startTicks: fields[19] ?? "" };
}
