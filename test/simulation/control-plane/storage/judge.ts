/** The rule of the scenario `storage`: clients are served and look-ups are right, or the status names the cause. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { judgementOf } from "../health.ts";
import type { AddressLayout } from "../layout.ts";
import type { Fail } from "../run.ts";
import { entriesOf } from "../traffic.ts";
import type { Instance, StorageWorld } from "./storage-world.ts";

/** The status must name a disk that has stalled for so long, and a list must say that it is so far behind. */
export const namedWithinMs = 15_000;
export const servedWithinMs = 30_000;
const yieldedWithinMs = 20_000;

export interface Status {
  readonly isHealthy: boolean;
  /** For the text of a violation. */
  readonly text: string;
  /** Whether the status is not healthy, and one finding has all these words. */
  names(...words: readonly string[]): boolean;
}

export class Judge {
  /** How often each fault and each outcome has happened. */
  readonly counts: Record<string, number> = {};
  readonly fail: Fail;
  /** What the operator could know when a holder failed, for the text of a violation. */
  circumstances = "";
  readonly #world: StorageWorld;
  readonly #servedMs = new Map<IpAddress, number>();
  #leader: string | undefined;

  constructor(world: StorageWorld, fail: Fail) {
    this.#world = world;
    this.fail = fail;
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  /** Undefined if clients of the address are refused. */
  serverOf(address: AddressLayout): Instance | undefined {
    const entries = entriesOf(this.#world, address);
    return this.#world.livingAgents.find((agent) => entries.includes(agent) && !agent.failsChecks);
  }

  /** A client connects, unless it is refused. */
  connect(layout: AddressLayout): void {
    const server = this.serverOf(layout);
    if (server !== undefined) this.#world.connect(server, layout.address);
  }

  async status(): Promise<Status> {
    const { health, findings } = await judgementOf(this.#world);
    const texts = findings.map(({ text }) => text);
    return {
      isHealthy: health === "healthy",
      text: [`the cluster is ${health}.`, ...texts].join(" "),
      names: (...words) => health !== "healthy" && texts.some((text) => words.every((word) => text.includes(word))),
    };
  }

  async look(): Promise<void> {
    this.#judgeClients();
    await this.#judgeDisks();
    this.#judgeLead();
    const { list } = this.#world;
    if (list.lack(namedWithinMs) === undefined) return;
    const [note, lack] = [await list.note(), list.lack(namedWithinMs)];
    if (lack === undefined) return;
    if (note === undefined) this.fail("wrong list", `${lack}, and does not say that it is behind`);
    else this.counts["list that is behind"] = 1;
  }

  /** Only the disk of a single control host may keep an address from failing over. */
  #judgeClients(): void {
    const world = this.#world;
    const nowMs = world.clock.monotonicMs();
    const isExcused = world.storeHost !== undefined && world.diskOf(world.storeHost).stalledMs > 0;
    for (const layout of world.layout.addresses) {
      const { address } = layout;
      if (isExcused || this.serverOf(layout) !== undefined) this.#servedMs.set(address, nowMs);
      if (nowMs - (this.#servedMs.get(address) ?? nowMs) > servedWithinMs)
        this.fail("outage", `clients of ${address} are refused for ${servedWithinMs / 1_000} s${this.circumstances}`);
    }
  }

  #judgeLead(): void {
    const world = this.#world;
    const leader = world.leaders[0]?.name;
    if (leader === undefined || leader === world.storeHost) return;
    if (this.#leader !== undefined && this.#leader !== leader && world.diskOf(this.#leader).stalledMs > 0)
      this.count("lead given up");
    this.#leader = leader;
    if (world.diskOf(leader).stalledMs > yieldedWithinMs)
      this.fail("stalled leader", `${leader} still leads, although its disk stalls`);
  }

  async #judgeDisks(): Promise<void> {
    const world = this.#world;
    const hosts = [...world.layout.coordinators, ...world.livingAgents.map(({ name }) => name)];
    for (const host of hosts) {
      const { stalledMs, writeMs, directory } = world.diskOf(host);
      if (stalledMs < namedWithinMs && writeMs === 0) continue;
      const status = await this.status();
      if (stalledMs === 0) await this.#judgeSlowDisk(host, status);
      else if (status.names(host, directory)) this.counts["named disk"] = 1;
      else {
        const harm = world.list.lack(namedWithinMs / 2) ?? (world.leaders.length > 0 ? undefined : "nobody leads");
        const stall = `the disk of ${host} has stalled for ${namedWithinMs / 1_000} s`;
        this.fail("unnamed cause", [stall, harm, `and ${status.text}`].filter(Boolean).join(", "));
      }
    }
  }

  async #judgeSlowDisk(host: string, status: Status): Promise<void> {
    const { list, leaders } = this.#world;
    const { directory, writeMs } = this.#world.diskOf(host);
    const note = await list.note();
    const alarm = status.names(directory) || leaders.length === 0 ? status.text : note && `the copy ${note}`;
    if (alarm !== undefined) this.fail("false alarm", `a write takes ${writeMs} ms at ${host}, and ${alarm}`);
  }
}
