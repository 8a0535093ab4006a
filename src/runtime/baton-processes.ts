/** Finds baton's other services on this host, such as a coordinator and its NATS server, and measures their processor time. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Clock } from "./clock.ts";
import { readKernelText } from "./kernel-text.ts";
import { processorGroup } from "./processor-quota.ts";
import { kernelTickMs } from "./processor-times.ts";
import { eachInSlices } from "./slices.ts";

export interface ServiceUse {
  /** The control group that limits the service's processor time. */
  readonly group: string;
  /** The average number of processors that the service has used since the last sample. */
  readonly processors: number;
}

interface Service {
  readonly group: string;
  /** Tells the process from a later one with the same id. */
  readonly startTicks: number;
  usedMs: number;
  atMs: number;
}

const serviceCommand =
  /\/services\/(?:cli|containers\/bundle)\/main\.[jt]s (agent|coordinator|tracker|gateway|console)( |$)/;

/** `name` matches the kernel's name of a process, which is cheaper to read than its arguments. */
const programs: readonly { readonly name: RegExp; isBatons(args: readonly string[]): boolean }[] = [
  // Up to version 0.7.0, the packages have Node.js 24, which names its process "MainThread".
  { name: /^node|MainThread/, isBatons: (args) => serviceCommand.test(args.join(" ")) },
  // An application may run a NATS server of its own.
  { name: /^nats-server/, isBatons: (args) => args.some(isBesideCoordinator) },
];

/** Shorter than an overload must last until it moves shards. */
const searchMs = 5_000;
/** A process is examined in two searches, because the first may see the script that starts a service. */
const examinationsMax = 2;
const sliceMs = 2;

export class BatonProcesses {
  readonly #clock: Clock;
  readonly #proc: string;
  readonly #services = new Map<string, Service>();
  /** How often each process of the last search has been examined. */
  #examinations = new Map<string, number>();
  #searchDueMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, proc = "/proc") {
    this.#clock = clock;
    this.#proc = proc;
  }

  /** Leaves out this process, and a tracker that it hosts. A new service counts after up to ten seconds. Throws the abort reason. */
  async sample(signal: AbortSignal): Promise<ServiceUse[]> {
    const uses = [...this.#services].flatMap(([id, service]) => this.#measure(id, service) ?? []);
    if (this.#clock.monotonicMs() >= this.#searchDueMs) await this.#search(signal);
    return uses;
  }

  #measure(id: string, service: Service): ServiceUse | undefined {
    const times = this.#timesOf(id);
    if (times?.startTicks !== service.startTicks) {
      this.#services.delete(id);
      this.#examinations.delete(id);
      return undefined;
    }
    const nowMs = this.#clock.monotonicMs();
    const processors = (times.usedMs - service.usedMs) / Math.max(1, nowMs - service.atMs);
    service.usedMs = times.usedMs;
    service.atMs = nowMs;
    return { group: service.group, processors };
  }

  async #search(signal: AbortSignal): Promise<void> {
    this.#searchDueMs = this.#clock.monotonicMs() + searchMs;
    const ids = readdirSync(this.#proc).filter((id) => /^\d+$/.test(id) && Number(id) !== process.pid);
    const before = this.#examinations;
    this.#examinations = new Map(ids.map((id) => [id, (before.get(id) ?? 0) + 1]));
    const due = ids.filter((id) => (before.get(id) ?? 0) < examinationsMax && !this.#services.has(id));
    await eachInSlices(due, (id) => this.#examine(id), { sliceMs, clock: this.#clock, signal });
  }

  #examine(id: string): void {
    const name = readKernelText(join(this.#proc, id, "comm"));
    const program = programs.find((each) => each.name.test(name));
    if (program?.isBatons(readKernelText(join(this.#proc, id, "cmdline")).split("\0")) !== true) return;
    const times = this.#timesOf(id);
    // To baton, another network namespace is another host.
    if (times === undefined || this.#networkOf(id) !== this.#networkOf("self")) return;
    const group = processorGroup(join(this.#proc, id, "cgroup")).path;
    this.#services.set(id, { ...times, group, atMs: this.#clock.monotonicMs() });
  }

  /** Undefined if the process has ended. The numbers of the fields are those of proc(5). */
  #timesOf(id: string): Pick<Service, "usedMs" | "startTicks"> | undefined {
    const text = readKernelText(join(this.#proc, id, "stat"));
    if (text === "") return undefined;
    // The second field is the name in brackets, which may contain spaces and brackets.
    const fromThird = text.slice(text.lastIndexOf(")") + 2).split(" ");
    const field = (number: number): number => Number(fromThird[number - 3]);
    return { usedMs: (field(14) + field(15)) * kernelTickMs, startTicks: field(22) };
  }

  /** Each network namespace has its own file `net/dev`. The link `ns/net` of another user would need CAP_SYS_PTRACE. */
  #networkOf(id: string): number | undefined {
    try {
      return statSync(join(this.#proc, id, "net/dev")).ino;
    } catch {
      return undefined;
    }
  }
}

/** `baton init` and `baton join` write the configurations of a coordinator and its NATS server into one directory. */
function isBesideCoordinator(file: string): boolean {
  return basename(file) === "nats.conf" && existsSync(join(dirname(file), "coordinator.yaml"));
}
