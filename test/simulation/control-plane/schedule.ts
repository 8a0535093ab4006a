/**
 * Decides when faults and requests happen. A seed uses only some kinds of faults, so that rare combinations get whole runs.
 * Many of them wait for an event, because the moments between an effect and its record are too short for chance.
 */
import { isFlipped } from "../../../src/core/remap/phase.ts";
import { type Fault, type FaultName, faults } from "./faults.ts";
import { allowsRenumbering } from "./host-changes.ts";
import type { WorldEvent } from "./surroundings.ts";
import { connectClient } from "./traffic.ts";
import { type Call, type Workload, type WorkloadName, workloads } from "./workloads.ts";
import type { World } from "./world.ts";

/** Time in which faults and requests begin. */
const troubleMs = 9_000;
const [faultsMax, callsMax, hastyCallsMax] = [8, 7, 3];
/** Time after which a client asks again, and how often it asks. */
const [retryMs, triesMax] = [1_000, 5];
const clientPauseMs = 200;

type Moment = (event: WorldEvent, world: World) => boolean;

const isFlip: Moment = (event) =>
  event.kind === "record" && isFlipped(event.record) && event.before?.phase.kind === "arming";

/** A remap flips while an earlier one of its address still switches. */
const isOvertaking: Moment = (event, world) =>
  event.kind === "record" &&
  isFlip(event, world) &&
  world.ledger.remapsOf(event.record.address).filter(({ phase }) => phase.kind === "switching").length > 1;

const moments: readonly [Moment, ...Moment[]] = [
  (event, { random }) => event.kind === "record" && random.chance(0.25),
  (event, { random }) => event.kind === "order" && random.chance(0.1),
  (event, { random }) => event.kind === "applied" && random.chance(0.1),
  (event) => event.kind === "lease" || event.kind === "call" || event.kind === "flip",
  isFlip,
  isOvertaking,
];

export class Schedule {
  /** How often each fault and each kind of request has happened. */
  readonly counts: Partial<Record<FaultName | WorkloadName, number>> = {};
  readonly #world: World;
  readonly #beginMs: number;
  /** When the last fault ends. */
  #calmMs: number;
  #calls = 0;

  constructor(world: World, isHasty: boolean) {
    const { random, clock } = world;
    this.#world = world;
    this.#beginMs = clock.monotonicMs();
    this.#calmMs = this.#beginMs + troubleMs;
    const names = Object.keys(faults) as FaultName[];
    const chosen = random
      .sample(names.length, random.pick([1, 2, 3, 5, names.length]))
      .flatMap((at) => names[at] ?? []);
    // Most faults of the control plane need a takeover.
    if (random.chance(0.5)) chosen.push("coordinator-crash");
    // Few layouts allow it, so a few hundred seeds might otherwise have none.
    if (allowsRenumbering(world.layout) && random.chance(0.25)) chosen.push("renumbering");
    for (let count = 1 + random.below(faultsMax); count > 0; count--) {
      const name = random.pick(chosen) as FaultName;
      this.#at(random.chance(0.6) ? random.pick(moments) : undefined, () => this.#cause(name));
    }
    clock.after(random.between(0, 1_000), () => this.#ask("remap"));
    for (let count = random.below(callsMax); count > 0; count--) {
      const name = random.pick<WorkloadName>(["remap", "remap", "remap", "remap-all", "abort", "order", "evacuate"]);
      this.#at(random.chance(0.5) ? random.pick([isFlip, ...moments]) : undefined, () => this.#ask(name));
    }
    if (isHasty) this.#hurry();
    const clients = clock.every(clientPauseMs, () =>
      this.#isOpen ? this.#changeClients() : clients[Symbol.dispose](),
    );
  }

  /** All faults have ended, and no further one begins. */
  get isCalm(): boolean {
    return this.#world.clock.monotonicMs() > this.#calmMs;
  }

  get #isOpen(): boolean {
    return this.#world.clock.monotonicMs() < this.#beginMs + troubleMs;
  }

  /** Acts at a random time. With a moment, it waits from an earlier time for the first such event. */
  #at(moment: Moment | undefined, act: () => void): void {
    const { random, clock, listeners } = this.#world;
    const listener = (event: WorldEvent): void => {
      if (moment?.(event, this.#world) !== true) return;
      listeners.delete(listener);
      if (random.chance(0.5)) clock.defer(() => this.#isOpen && act());
      else clock.after(random.exponential(20), () => this.#isOpen && act());
    };
    if (moment === undefined) clock.after(random.between(0, troubleMs), act);
    else clock.after(random.pick([0, random.between(0, troubleMs / 2)]), () => listeners.add(listener));
  }

  /** The operator asks for the next remap at every flip, and the leader may crash while two switches overlap. */
  #hurry(): void {
    const { random, clock, listeners } = this.#world;
    let left = hastyCallsMax;
    listeners.add((event) => {
      if (!this.#isOpen || !isFlip(event, this.#world)) return;
      if (isOvertaking(event, this.#world) && random.chance(0.5)) clock.defer(() => this.#cause("coordinator-crash"));
      else if (left-- > 0) clock.after(random.exponential(10), () => this.#ask("remap"));
    });
  }

  #cause(name: FaultName): void {
    const { random, clock, transcript } = this.#world;
    const forMs = Math.ceil(random.between(0, random.pick([100, 1_000, 4_000, 9_000])));
    const where = (faults[name] as Fault).cause(this.#world, forMs);
    if (where === undefined) return;
    this.#calmMs = Math.max(this.#calmMs, clock.monotonicMs() + forMs + 2);
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    transcript.write(`FAULT ${name}: ${where} (${forMs} ms)`, true);
  }

  #ask(name: WorkloadName): void {
    const call = (workloads[name] as Workload)(this.#world, `key${++this.#calls}`);
    if (call === undefined) return;
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    this.#world.transcript.write(`REQUEST ${this.#calls}: ${call.text}`, true);
    this.#try(call, this.#calls, triesMax);
  }

  /** As the client does, it repeats a call whose outcome is unknown. */
  #try(call: Call, number: number, triesLeft: number): void {
    const { random, clock, leaders, transcript } = this.#world;
    const again = clock.after(retryMs, () => triesLeft > 1 && this.#isOpen && this.#try(call, number, triesLeft - 1));
    const leader = random.pick(leaders);
    leader?.clock.defer(async () => {
      const answer = await call.make(leader.coordinator);
      if (answer.ok || !["NOT_LEADER", "STORE_UNAVAILABLE"].includes(answer.error.code)) again[Symbol.dispose]();
      if (!answer.ok) transcript.write(`${leader.name} refuses request ${number}: ${answer.error.code}`);
    });
  }

  #changeClients(): void {
    const { random, layout, agents } = this.#world;
    const address = random.pick(layout.addresses);
    if (address === undefined) return;
    const owner = random.pick(agents.filter((agent) => agent.flowsOf(address.address) > 0));
    if (random.chance(0.15)) owner?.close(address.address);
    else connectClient(this.#world, address);
  }
}
