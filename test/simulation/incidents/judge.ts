/** Compares what clients would see with the rules of SPEC.md, and with what the leader reports. */
import type { Coordinator } from "../../../src/coordinator/coordinator.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { hasEnded, isFlipped } from "../../../src/core/remap/phase.ts";
import { newFlowList } from "../../../src/host/dataplane/agent/new-flows.ts";
import { entryOf } from "../../support/packet-invariants.ts";
import type { Fail } from "../control-plane/run.ts";
import type { World } from "../control-plane/world.ts";
import { type Host, hostsOf } from "./host.ts";

/** Both limits count from the beginning or the end of the last incident. They include an election. */
const limitsMs = { twoHolders: 6_000, outage: 12_000 };
/** A host that has answered for this long is found by everybody who asks. */
const establishedMs = 1_000;

/** The instances to which this one may give a new connection. */
export function newOwners(world: World, entry: Host, address: IpAddress): Host[] {
  const orders = entryOf(entry, address);
  const names = new Set([entry.name]);
  for (const rule of orders === undefined ? [] : newFlowList(orders, "tcp")) {
    if (rule.kind === "clients" && world.agentNamed(rule.to.owner)?.trackedFlowsOf(address)) names.add(rule.to.owner);
    if (rule.kind !== "share" || rule.to === "relay") continue;
    if (rule.percent < 100) names.add(rule.to.owner);
    if (rule.percent === 0) names.delete(entry.name);
  }
  return hostsOf(world).filter(({ name }) => names.has(name));
}

export class Judge {
  readonly #world: World;
  readonly #fail: Fail;
  readonly #sinceMs = new Map<string, number>();
  readonly #had = new Map<Host, ReadonlySet<IpAddress>>();
  /** Remaps whose source has died with connections, and their number. */
  readonly #losses = new Map<string, number>();
  readonly #openEvacuations = new Set<string>();
  #changedMs = 0;

  constructor(world: World, fail: Fail) {
    this.#world = world;
    this.#fail = fail;
  }

  noteIncident(): void {
    this.#changedMs = this.#world.clock.monotonicMs();
  }

  look(): void {
    const { layout, leaders } = this.#world;
    for (const { address } of layout.addresses) {
      this.#judgeHolders(address);
      this.#judgeService(address);
    }
    for (const host of hostsOf(this.#world)) this.#had.set(host, new Set(host.lan.has));
    this.#noteLosses();
    for (const { coordinator } of leaders) this.#judgeEvacuations(coordinator);
  }

  /** Call it when the cluster is at rest. */
  async judgeReports(leader: Coordinator): Promise<void> {
    for (const [id, count] of this.#losses) {
      const answer = await leader.getRemap(id);
      if (
        answer.ok &&
        answer.value.outcome !== "aborted" &&
        answer.value.flows.lost === 0 &&
        !answer.value.flowsUnknown
      )
        this.#fail(
          "W9",
          `${id} is ${answer.value.outcome} and has lost nothing, but its source died with ${count} connections`,
        );
    }
  }

  #judgeHolders(address: IpAddress): void {
    const hosts = hostsOf(this.#world);
    const holders = hosts.filter((host) => host.answersFor(address));
    if (this.#persists(`two ${address}`, holders.length > 1, limitsMs.twoHolders))
      this.#fail("X9", `${holders.map(({ name }) => name).join(" and ")} keep answering for ${address}`);
    const [established] = hosts.filter(
      (host) => this.#durationMs(`${host.name} ${address}`, holders.includes(host) && !host.isRetired) > establishedMs,
    );
    const targets = this.#world.ledger
      .remapsOf(address)
      .flatMap((one) => (isFlipped(one) && !hasEnded(one) ? one.target : []));
    const taker = holders.find((host) => this.#had.get(host)?.has(address) === false && !targets.includes(host.name));
    if (taker?.lan.claims.isRevoked)
      this.#fail("W13", `${taker.name} takes ${address}, although it knows that it is revoked`);
    const intruder = holders.find(({ isRetired }) => isRetired);
    const areAllWell = hosts.every(({ isRetired, serves }) => isRetired || serves);
    if (this.#persists(`retired ${address}`, intruder !== undefined && areAllWell, limitsMs.outage))
      this.#fail("W13", `the retired host ${intruder?.name} keeps ${address}`);
    if (taker && established) this.#fail("X8", `${taker.name} takes ${address}, for which ${established.name} answers`);
  }

  #judgeService(address: IpAddress): void {
    const world = this.#world;
    const hosts = hostsOf(world);
    const owners = hosts
      .filter((host) => host.answersFor(address))
      .flatMap((entry) => newOwners(world, entry, address));
    const failing = owners.filter(({ serves }) => !serves);
    // Only a leader acts on a failed check, and it does not while it brakes.
    const hasControl = hosts.some(({ name, isReachable }) => isReachable && world.coordinators.has(name));
    const isBraked = world.processes.some(({ errors }) => errors.some((line) => line.includes("have failed within")));
    const fails = owners.length === 0 || failing.some(({ isReachable }) => hasControl || !isReachable);
    if (this.#persists(`outage ${address}`, fails && !isBraked && hosts.some(({ serves }) => serves), limitsMs.outage))
      this.#fail(
        "W6, W8",
        `new connections to ${address} go to ${failing[0]?.name ?? "nobody"}, although a healthy standby exists`,
      );
  }

  /** Of several open remaps from the dead host, the newest has its connections. One may flip just after the host's death. */
  #noteLosses(): void {
    for (const { name, lost } of hostsOf(this.#world).filter(({ hasPower }) => !hasPower))
      for (const [address, count] of lost) {
        const flipped = this.#world.ledger
          .remapsOf(address)
          .filter((one) => isFlipped(one) && [one.source, one.target].includes(name));
        const last = flipped.pop();
        for (const earlier of flipped)
          if (earlier.source === name && !hasEnded(earlier)) this.#losses.delete(earlier.id);
        if (count > 0 && last?.source === name && !hasEnded(last)) this.#losses.set(last.id, count);
      }
  }

  /** Judges each at the moment of its end, which is when a script would reboot the host. */
  #judgeEvacuations({ leader }: Coordinator): void {
    const open = leader?.evacuations.list(true).map(({ id }) => id) ?? [];
    for (const id of open) this.#openEvacuations.add(id);
    for (const { id, source, phase, inUse } of leader?.evacuations.list(false) ?? []) {
      if (open.includes(id) || !this.#openEvacuations.delete(id) || phase !== "completed" || inUse) continue;
      const host = hostsOf(this.#world).find(({ name, isReachable }) => name === source && isReachable);
      const used = this.#world.layout.addresses.find(
        ({ address }) => host?.answersFor(address) || host?.flowsOf(address),
      );
      if (used) this.#fail("V8", `evacuation ${id} is completed, but ${source} serves ${used.address}`);
    }
  }

  #persists(what: string, isSo: boolean, limitMs: number): boolean {
    return Math.min(this.#durationMs(what, isSo), this.#world.clock.monotonicMs() - this.#changedMs) > limitMs;
  }

  #durationMs(what: string, isSo: boolean): number {
    const nowMs = this.#world.clock.monotonicMs();
    if (!isSo || !this.#sinceMs.has(what)) this.#sinceMs.set(what, nowMs);
    return nowMs - (this.#sinceMs.get(what) ?? nowMs);
  }
}
