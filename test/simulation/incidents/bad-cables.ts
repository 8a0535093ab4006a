/** The hosts of scenario.ts, one of which loses frames for a minute. docs/internals/simulation.md describes it. */
import { keepaliveTimeMs, keepaliveTimeoutMs } from "../../../src/cluster/rpc/limits.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Fail, Scenario, Troubles } from "../control-plane/run.ts";
import type { World } from "../control-plane/world.ts";
import { part, reboot } from "./events.ts";
import { type Host, hostsOf } from "./host.ts";
import { lanIncidents } from "./scenario.ts";

/** The share of the frames that a cable loses in each direction. */
type Loss = Readonly<Record<"in" | "out", number>>;

export const cableFaults: Readonly<Record<string, Loss>> = {
  ...Object.fromEntries(
    [10, 20, 30, 50, 70, 90].map((percent) => [`loss of ${percent} %`, { in: percent / 100, out: percent / 100 }]),
  ),
  "receives nothing": { in: 1, out: 0 },
  "sends nothing": { in: 0, out: 1 },
};

const beginMs = 8_000;
const faultMs = 60_000;
/** After this time, clients are served or the status names the host. A dead holder is replaced within it too. */
const limitMs = 30_000;
const lookMs = 100;
const statusMs = 1_000;
/** TCP hides so much loss from clients. */
const servingLossMax = 0.2;
/** A standby with up to this loss must still replace a dead holder. */
const replacingLossMax = 0.3;
const retransmission = { firstMs: 200, maxMs: 6_400 } as const;

export const badCables: Scenario = {
  name: "bad-cables",
  async worldOf(random) {
    const world = await lanIncidents.worldOf(random);
    const hasRouter = random.chance(0.75);
    for (const host of hostsOf(world)) host.hasRouter = hasRouter;
    return world;
  },
  begin: (world, fail) => new BadCable(world, fail),
};

class BadCable implements Troubles {
  readonly counts: Record<string, number> = {};
  isCalm = false;
  readonly #world: World;
  readonly #fail: Fail;
  readonly #host: Host;
  readonly #loss: Loss;
  #dead: Host | undefined;
  /** The hosts that have each address, and how often one has begun to have it. */
  readonly #moves = new Map<IpAddress, { readonly holders: readonly Host[]; readonly count: number }>();
  /** When clients were last served, or the status last said why they are not. */
  #explainedMs = 0;

  constructor(world: World, fail: Fail) {
    const { random, clock, transcript } = world;
    const fault = random.pick(Object.entries(cableFaults));
    const host = random.pick(hostsOf(world));
    if (fault === undefined || host === undefined) throw new Error("a run needs a fault and a host");
    const [name, loss] = fault;
    [this.#world, this.#fail, this.#host, this.#loss] = [world, fail, host, loss];
    clock.after(beginMs + random.between(0, 2_000), () => {
      this.counts[name] = 1;
      transcript.write(`FAULT ${host.name} ${name}, ${host.hasRouter ? "with" : "without"} a router`, true);
      host.lan.loses = (way) => random.chance(loss[way]);
      this.#explainedMs = clock.monotonicMs();
      this.#stallConnections(clock.monotonicMs() + faultMs);
      const looks = [clock.every(lookMs, () => this.#judgeMoves()), clock.every(statusMs, () => this.#judgeService())];
      if (Math.max(loss.in, loss.out) <= replacingLossMax) clock.after(faultMs - limitMs, () => this.#killHolder());
      clock.after(faultMs, () => {
        for (const look of looks) look[Symbol.dispose]();
        this.#judgeReplacement();
        transcript.write("END of the fault", true);
        host.lan.loses = () => false;
        clock.after(beginMs, () => Object.assign(this, { isCalm: true }));
      });
    });
  }

  /** TCP repeats a segment with doubling pauses, until the segment and its acknowledgement have passed. A long stall ends a stream. */
  #stallConnections(endMs: number): void {
    const { clock } = this.#world;
    const { lan } = this.#host;
    const leftMs = endMs - clock.monotonicMs();
    let stallMs = 0;
    while (stallMs < leftMs && (lan.loses("out") || lan.loses("in")))
      stallMs += Math.min(stallMs + retransmission.firstMs, retransmission.maxMs);
    if (stallMs > 0) part(this.#world, this.#host, Math.min(stallMs, leftMs));
    if (Math.min(stallMs, leftMs) > keepaliveTimeMs + keepaliveTimeoutMs)
      for (const { name, stream } of hostsOf(this.#world))
        if ((name === this.#host.name) !== (stream?.to.name === this.#host.name)) stream?.abandon();
    const nextMs = stallMs + retransmission.firstMs;
    if (nextMs < leftMs) clock.after(nextMs, () => this.#stallConnections(endMs));
  }

  #killHolder(): void {
    const { random, clock, transcript } = this.#world;
    this.#dead = random.pick(hostsOf(this.#world).filter((host) => host !== this.#host && host.lan.has.size > 0));
    if (this.#dead === undefined) return;
    this.counts["dead holder"] = 1;
    transcript.write(`FAULT ${this.#dead.name} loses its power`, true);
    clock.after(limitMs + lookMs, reboot(this.#world, this.#dead, limitMs));
  }

  #holdersOf(address: IpAddress): Host[] {
    return hostsOf(this.#world).filter(({ lan }) => lan.has.has(address));
  }

  /** Without a router, the first long silence looks like a death to both sides. So the address may move there and back. */
  #judgeMoves(): void {
    if (this.#dead !== undefined) return;
    for (const { address } of this.#world.layout.addresses) {
      const holders = this.#holdersOf(address);
      const before = this.#moves.get(address) ?? { holders, count: 0 };
      const takers = holders.filter((host) => !before.holders.includes(host));
      const count = before.count + takers.length;
      this.#moves.set(address, { holders, count });
      if (this.#host.hasRouter && takers.includes(this.#host))
        this.#fail("W15", `${this.#host.name} takes ${address} from a living host, although its own cable is bad`);
      if (count > (this.#host.hasRouter ? 1 : 2)) this.#fail("W15", `${address} has moved ${count} times`);
    }
  }

  #judgeService(): void {
    const { clock, layout, leaders } = this.#world;
    const nowMs = clock.monotonicMs();
    const serves = (host: Host): boolean =>
      host !== this.#host || Math.max(this.#loss.in, this.#loss.out) <= servingLossMax;
    // Clients learn nothing from a host that sends nothing, and one that receives nothing answers none of their questions.
    const misleads = (host: Host): boolean => !serves(host) && this.#loss.in < 1 && this.#loss.out < 1;
    const unserved = layout.addresses.find(({ address }) => {
      const holders = this.#holdersOf(address);
      return !holders.some(serves) || holders.some(misleads);
    });
    if (unserved === undefined || this.#dead !== undefined) this.#explainedMs = nowMs;
    else for (const leader of leaders) leader.clock.defer(() => void this.#readStatus(leader.coordinator));
    if (nowMs - this.#explainedMs > limitMs)
      this.#fail("W15", `clients of ${unserved?.address} are not served, and the status does not name the bad link`);
  }

  /** The status is not healthy while an instance has a trouble or is not connected. */
  async #readStatus(leader: World["leaders"][number]["coordinator"]): Promise<void> {
    const answer = await leader.listInstances({ pageSize: 100, pageToken: "" });
    const isNamed =
      answer.ok &&
      answer.value.items.some(({ name, connected, troubles = [] }) =>
        connected ? troubles.some((text) => text.includes("loses packets")) : name === this.#host.name,
      );
    // A host that is alone can't know whether it or the others are cut off.
    const isAlone =
      answer.ok && answer.value.items.every(({ name, connected }) => connected === (name === this.#host.name));
    if (isNamed || isAlone) this.#explainedMs = this.#world.clock.monotonicMs();
  }

  #judgeReplacement(): void {
    const lost = this.#world.layout.addresses.find(({ address }) => this.#holdersOf(address).length === 0);
    if (this.#dead !== undefined && lost !== undefined)
      this.#fail("W6", `nobody has taken ${lost.address}, although ${this.#dead.name} died ${limitMs / 1_000} s ago`);
  }
}
