/** Two or three hosts on a LAN, both instances and control hosts. docs/internals/simulation.md describes it. */
import { ip } from "../../support/fake-cluster.ts";
import { entryOf } from "../../support/packet-invariants.ts";
import type { Fail, Scenario, Troubles } from "../control-plane/run.ts";
import { World } from "../control-plane/world.ts";
import { incidents, requests } from "./events.ts";
import { Host, hostsOf } from "./host.ts";
import { Judge, newOwners } from "./judge.ts";

/** With shorter times, the end of a remap would hide an outage. */
const bounds = { preparingMs: 10_000, armingMs: 10_000, sourceLostMs: 300_000, failoverLostMs: 20_000 };
const lookMs = 100;
const clientPauseMs = 300;
/** Lets a host that has returned learn its orders before the next one fails. */
const recoveryMs = 8_000;
/** A restored host has no orders until the roll call has ended. */
const rollCallMs = 8_000;

export const lanIncidents: Scenario = {
  name: "incidents",
  worldOf(random) {
    const instances = ["vm-a", "vm-b", "vm-c"].slice(0, random.pick([2, 2, 3]));
    const coordinators = instances.length === 3 && random.chance(0.6) ? instances : ["vm-a"];
    const addresses = [200, 201].slice(0, random.pick([1, 1, 2])).map((last) => ({
      ...{ address: ip(`10.77.0.${last}`), instance: random.pick(["vm-a", "vm-b"]) },
      ...{ edge: "lan" as const, standbys: instances, group: "" },
    }));
    const times = { messageMs: random.pick([0.5, 3]), trackerMs: 30, retireMs: 0, bounds };
    const layout = { coordinators, gateways: [], instances, addresses, isSecure: true, isOnHost: true, ...times };
    return new World(layout, random, (world, name, number) => new Host(world, name, number));
  },
  begin: (world, fail) => new Incidents(world, fail),
};

/** One host fails at a time. Another one's service may be sick meanwhile, and requests come shortly before and at any time. */
class Incidents implements Troubles {
  readonly counts: Record<string, number> = {};
  readonly #world: World;
  readonly #judge: Judge;
  readonly #calmMs: number;

  constructor(world: World, fail: Fail) {
    const { random, clock } = world;
    this.#world = world;
    this.#judge = new Judge(world, fail);
    const duration = (): number => random.pick([random.between(300, 4_000), 15_000, 25_000]);
    let endMs = 0;
    if (random.chance(0.9))
      clock.after(random.between(recoveryMs / 4, recoveryMs), () => this.#cause("retire", duration()));
    for (let count = 1 + random.below(3); count > 0; count--) {
      const [atMs, forMs] = [endMs + recoveryMs, duration()];
      const name = random.pick<keyof typeof incidents>([
        "reboot",
        "reboot",
        "restore",
        "unplugged",
        "isolated",
        "sick",
      ]);
      clock.after(atMs - random.between(0, random.pick([200, 4_000, 4_000])), () => this.#ask());
      clock.after(atMs, () => this.#cause(name, forMs));
      endMs = atMs + forMs + (name === "restore" ? rollCallMs : 0);
    }
    if (random.chance(0.3)) clock.after(random.between(recoveryMs, endMs), () => this.#cause("sick", recoveryMs));
    for (let count = random.below(3); count > 0; count--) clock.after(random.between(0, endMs), () => this.#ask());
    this.#calmMs = clock.monotonicMs() + endMs + recoveryMs;
    clock.every(lookMs, () => this.#judge.look());
    clock.every(clientPauseMs, () => this.isCalm || this.#changeClients());
  }

  get isCalm(): boolean {
    return this.#world.clock.monotonicMs() > this.#calmMs;
  }

  async atRest(): Promise<void> {
    const { leaders, clock } = this.#world;
    this.#judge.look();
    for (const { coordinator } of leaders) await clock.finish("the reports", this.#judge.judgeReports(coordinator));
  }

  #cause(name: keyof typeof incidents, forMs: number): void {
    const { random, clock, transcript } = this.#world;
    const hosts = hostsOf(this.#world);
    // A retired host does harm only when a holder fails.
    const hitsHolder = hosts.some(({ isRetired }) => isRetired) && random.chance(0.7);
    const host = random.pick(hosts.filter(({ lan }) => !hitsHolder || lan.has.size > 0));
    const end = host && incidents[name](this.#world, host, forMs);
    if (end === undefined) return;
    this.#count(name, `FAULT ${name}: ${host?.name} (${Math.round(forMs)} ms)`);
    this.#judge.noteIncident();
    clock.after(forMs, () => {
      transcript.write(`END of ${name}`, true);
      this.#judge.noteIncident();
      end();
    });
  }

  #ask(): void {
    const { random, leaders, clock, transcript } = this.#world;
    const [name, leader] = [random.pick(Object.keys(requests)) as keyof typeof requests, random.pick(leaders)];
    leader?.clock.defer(async () => {
      this.#count(name, `REQUEST ${name}`);
      const answer = await requests[name](this.#world, leader.coordinator, `key${Math.round(clock.monotonicMs())}`);
      if (answer?.ok === false) transcript.write(`${leader.name} refuses it: ${answer.error.code}`);
    });
  }

  #changeClients(): void {
    const { random, layout } = this.#world;
    const hosts = hostsOf(this.#world).filter(({ isReachable }) => isReachable);
    for (const { address } of layout.addresses) {
      if (random.chance(0.05)) random.pick(hosts)?.close(address);
      const entry = random.pick(hosts.filter((host) => host.answersFor(address)));
      const owner = entry && random.pick(newOwners(this.#world, entry, address));
      if (owner?.serves && entryOf(owner, address)?.cut === false) owner.open(address, 1);
    }
  }

  #count(name: string, line: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    this.#world.transcript.write(line, true);
  }
}
