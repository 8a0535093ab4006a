/** Hosts with real claims on a LAN in memory. A host's kernel answers for the addresses that its state announces. */
import type { Sighting } from "../../src/core/failover/claim.ts";
import { Claims, type StateOrigin } from "../../src/core/failover/claims.ts";
import { claimantOf } from "../../src/core/failover/departed.ts";
import { LinkWatch } from "../../src/core/failover/link-watch.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { type AgentState, noWatch, type WatchOrder } from "../../src/core/node/state.ts";

export class LanHost {
  readonly name: string;
  /** `isolated`: it keeps its carrier. */
  cable: "plugged" | "unplugged" | "isolated" = "plugged";
  hasAgent = true;
  isHealthy = true;
  /** The addresses on its devices. */
  has = new Set<IpAddress>();
  claims = new Claims(() => this.has);
  #ordered: AgentState = { fabric: [], probeSource: "192.0.2.1" as IpAddress, addresses: [], links: [], barriers: [] };
  #order = noWatch;
  #inbox: Sighting[] = [];
  #link = new LinkWatch();
  #hasRouterAnswered = false;

  constructor(name: string) {
    this.name = name;
  }

  /** What its kernel has. */
  get state(): AgentState {
    return this.claims.applyTo(this.#ordered);
  }

  take(state: Partial<AgentState>, origin: StateOrigin = "leader"): void {
    this.replace({ ...this.#ordered, ...state }, origin);
  }

  replace(state: AgentState, origin: StateOrigin = "leader"): void {
    this.#ordered = state;
    this.claims.note(this.#ordered, origin);
    this.#apply();
  }

  watch(order: Partial<WatchOrder>): void {
    this.#order = { ...noWatch, ...order };
    this.claims.watch(this.#order);
  }

  restart(what: "agent" | "host"): void {
    if (what === "host") this.has.clear();
    this.#inbox = [];
    this.#link = new LinkWatch();
    const { saved, isRevoked } = this.claims;
    this.claims = new Claims(() => this.has, this.#order, saved);
    this.claims.isRevoked = isRevoked;
    this.take({}, what === "host" ? "disk" : "kernel");
  }

  round(lan: readonly LanHost[], hasRouter: boolean): void {
    const inbox = this.#inbox.splice(0);
    if (!this.hasAgent) return;
    const heard = this.#hasRouterAnswered ? "router" : inbox.length > 0 ? "others" : "nobody";
    const link = this.#link.round({ hasCarrier: this.cable !== "unplugged", heard });
    this.#hasRouterAnswered = hasRouter && this.cable === "plugged" && this.#link.asksRouter;
    const { questions } = this.claims.round({
      segmentOf: (address) => ({
        link,
        linkAddress: this.name,
        sightings: inbox.filter((one) => one.address === address),
      }),
      passesChecks: () => this.isHealthy,
      ticks: 1,
    });
    const reached = lan.filter((other) => other !== this && other.cable === "plugged" && this.cable === "plugged");
    for (const { address, to, claim } of questions)
      for (const other of reached.filter(({ name }) => to === undefined || to === name)) {
        if (claim !== undefined)
          other.#inbox.push({ address, from: this.name, claimant: claimantOf(this.name), ...claim });
        if (other.has.has(address)) this.#inbox.push({ address, from: other.name, holds: true });
      }
    this.#apply();
  }

  #apply(): void {
    this.has = new Set(this.state.addresses.flatMap(({ address, onHost }) => (onHost?.announce ? address : [])));
  }
}
