/** One long fault between running hosts, during which the holder's server may stop. docs/internals/simulation.md describes it. */
import type { RemapRecord } from "../../../../src/core/remap/record.ts";
import { ip } from "../../../support/fake-cluster.ts";
import { judgementOf } from "../health.ts";
import type { EdgeName } from "../layout.ts";
import type { Fail, Scenario, Troubles } from "../run.ts";
import { entriesOf } from "../traffic.ts";
import { type Caused, pathFaults } from "./faults.ts";
import { PathWorld } from "./path-world.ts";

const bounds = { preparingMs: 10_000, armingMs: 10_000, sourceLostMs: 300_000, failoverLostMs: 20_000 };
/** The status must name the cause of harm that has lasted this long. */
const namedWithinMs = 30_000;
/** The leader's table must lose a path this long after its repair. */
const clearedWithinMs = 10_000;
const lookMs = 1_000;

export const brokenPaths: Scenario = {
  name: "paths",
  worldOf(random) {
    const instances = ["vm-a", "vm-b", "vm-c"].slice(0, random.pick([2, 3]));
    const edge = random.pick<EdgeName>(["gateways", "lan", "routed"]);
    const layout = {
      coordinators: ["c1", "c2", "c3"].slice(0, random.pick([1, 1, 3])),
      gateways: edge === "gateways" ? ["gw1"] : [],
      instances,
      addresses: [{ address: ip("203.0.113.10"), instance: "vm-a", edge, standbys: instances, group: "" }],
      ...{ isSecure: true, isOnHost: true, messageMs: random.pick([0.5, 10]), trackerMs: 30, retireMs: 0, bounds },
    };
    return new PathWorld(layout, random);
  },
  begin: (world, fail) => new LongFault(world as PathWorld, fail),
};

class LongFault implements Troubles {
  readonly counts: Record<string, number> = {};
  readonly #world: PathWorld;
  readonly #fail: Fail;
  readonly #calmMs: number;
  #caused: Caused | undefined;
  #harmedSinceMs: number | undefined;

  constructor(world: PathWorld, fail: Fail) {
    const { random, clock, transcript } = world;
    this.#world = world;
    this.#fail = fail;
    const name = random.pick(Object.keys(pathFaults)) as keyof typeof pathFaults;
    const [atMs, forMs] = [random.between(0, 12_000), random.pick([6_000, 50_000, 75_000])];
    this.#calmMs = clock.monotonicMs() + atMs + forMs + clearedWithinMs + lookMs;
    clock.after(atMs, () => {
      this.#caused = pathFaults[name](world, forMs);
      this.counts[name] = 1;
      transcript.write(`FAULT ${name}: ${this.#caused.text} (${forMs} ms)`, true);
    });
    const stopMs = random.between(0, forMs);
    if (random.chance(0.7)) clock.after(atMs + stopMs, () => this.#stopServer(forMs - stopMs));
    const looks = clock.every(lookMs, () => (this.isCalm ? looks[Symbol.dispose]() : void this.#look()));
    world.listeners.add((event) => event.kind === "record" && !event.before && this.#judgeTarget(event.record));
  }

  get isCalm(): boolean {
    return this.#world.clock.monotonicMs() > this.#calmMs;
  }

  #stopServer(forMs: number): void {
    const { clock, transcript } = this.#world;
    const holder = this.#world.agentNamed("vm-a");
    const set = (failsChecks: boolean): void => holder && Object.assign(holder, { failsChecks }).report();
    set(true);
    clock.after(forMs, () => set(false));
    this.counts["stopped-server"] = 1;
    transcript.write(`FAULT stopped-server: vm-a (${Math.round(forMs)} ms)`, true);
  }

  /** Undefined if clients are served, and every agent and the leader get answers to look-ups. */
  #harm(): string | undefined {
    const { layout, ports, leaders, agents } = this.#world;
    const isServed = layout.addresses.every((one) => entriesOf(this.#world, one).some((host) => !host.failsChecks));
    const blind = [...agents, ...leaders].find(({ name }) => ports.trackersAwayMs(name) > 0);
    return isServed ? blind && `the look-ups of ${blind.name} fail` : "clients are refused";
  }

  async #look(): Promise<void> {
    const { clock, leaders, ports } = this.#world;
    const harm = this.#harm();
    this.#harmedSinceMs = harm === undefined ? undefined : (this.#harmedSinceMs ?? clock.monotonicMs());
    for (const { from, endpoint } of leaders[0]?.coordinator.leader?.cluster.reach?.table.paths ?? [])
      if (ports.obstruction(from, endpoint, clearedWithinMs) === undefined)
        this.#fail("false alarm", `the leader says that ${from} can't reach ${endpoint}`);
    if (clock.monotonicMs() - (this.#harmedSinceMs ?? Number.POSITIVE_INFINITY) < namedWithinMs) return;
    const { health, findings } = await judgementOf(this.#world);
    const texts = findings.map(({ text }) => text).join(" ");
    if (health !== "healthy" && this.#caused?.cause?.test(texts)) this.counts["named"] = 1;
    else
      this.#fail("unnamed cause", `after ${namedWithinMs / 1_000} s ${harm}, and the cluster is ${health}. ${texts}`);
  }

  /** A failover prefers a standby that reaches a tracker. Later attempts take turns. */
  #judgeTarget({ source, target }: RemapRecord): void {
    const { ports, clock, layout, ledger } = this.#world;
    const isKnown = ports.obstructions.every(({ sinceMs }) => clock.monotonicMs() - sinceMs > namedWithinMs);
    const better = layout.instances.find((name) => name !== source && ports.trackersAwayMs(name) === 0);
    if (!isKnown || better === undefined || ledger.remaps.size > 1 || ports.trackersAwayMs(target) === 0) return;
    this.#fail("standby order", `the address fails over to ${target}, although only ${better} reaches a tracker`);
  }
}
