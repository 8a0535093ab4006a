/** Hosts with real claims on a LAN in memory. A host's kernel answers for the addresses that its state announces. */
import type { Question, Sighting } from "../../src/core/failover/claim.ts";
import { Claims, type StateOrigin } from "../../src/core/failover/claims.ts";
import { claimantOf } from "../../src/core/failover/departed.ts";
import { LinkWatch } from "../../src/core/failover/link-watch.ts";
import { type LanBudgets, type LanRates, lanBudgets, probeReserves } from "../../src/core/failover/packet-budget.ts";
import { ProbePlan } from "../../src/core/failover/probe-plan.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { type AgentState, noWatch, type WatchOrder } from "../../src/core/node/state.ts";

export class LanHost {
  readonly name: string;
  /** `isolated`: it keeps its carrier. */
  cable: "plugged" | "unplugged" | "isolated" = "plugged";
  /** Draws whether its cable loses a frame. */
  loses: (way: "in" | "out") => boolean = () => false;
  isRouterUp = true;
  hasAgent = true;
  isHealthy = true;
  /** One of its echo requests has had no reply. */
  missesReply = false;
  /** The addresses on its devices. */
  has = new Set<IpAddress>();
  claims = new Claims(() => this.has);
  #ordered: AgentState = { fabric: [], probeSource: "192.0.2.1" as IpAddress, addresses: [], links: [], barriers: [] };
  #order = noWatch;
  #inbox: Sighting[] = [];
  #link = new LinkWatch();
  #hasRouterAnswered = false;
  /** The times of its packets. `claims` are those that it sends at the pace of announcements. */
  readonly sentMs: Record<"probes" | "answers" | "claims", number[]> = { probes: [], answers: [], claims: [] };
  #nowMs = 0;
  readonly #budgets: LanBudgets;
  #plan: ProbePlan;
  #reached: readonly LanHost[] = [];

  constructor(name: string, rates: LanRates = {}) {
    this.name = name;
    this.#budgets = lanBudgets(rates, () => this.#nowMs);
    this.#plan = this.#newPlan();
  }

  /** What its kernel has. */
  get state(): AgentState {
    return this.claims.applyTo(this.#ordered);
  }

  get patience(): number {
    return this.cable === "unplugged" ? 0 : this.#link.patience.standby;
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
    this.#plan = this.#newPlan();
    const { saved, isRevoked } = this.claims;
    this.claims = new Claims(() => this.has, this.#order, saved);
    this.claims.isRevoked = isRevoked;
    this.take({}, what === "host" ? "disk" : "kernel");
  }

  round(lan: readonly LanHost[], hasRouter: boolean): void {
    const inbox = this.#inbox.splice(0);
    this.#nowMs += 250;
    if (!this.hasAgent) return;
    const heard = this.#hasRouterAnswered ? "router" : inbox.length > 0 ? "others" : "nobody";
    const [watch, plan] = [this.#link, this.#plan];
    const missing = plan.missing === "nothing" && this.missesReply ? "answer" : plan.missing;
    const link = watch.round({ hasCarrier: this.cable !== "unplugged", heard, isAtRest: !this.claims.isBusy, missing });
    this.#hasRouterAnswered = false;
    const askRouter = (): void => {
      this.sentMs.probes.push(this.#nowMs);
      this.#hasRouterAnswered = this.isRouterUp && this.cable === "plugged" && !this.loses("out") && !this.loses("in");
    };
    watch.askRouter(() => (!hasRouter ? "no-router" : this.#budgets.probes.spend(0, {}, askRouter) ? "sent" : "later"));
    this.#reached = lan.filter((other) => other !== this && other.cable === "plugged" && this.cable === "plugged");
    const segment = { link, linkAddress: this.name, seen: Map.groupBy(inbox, (one) => one.address), plan, watch };
    this.claims.round({ segmentOf: () => segment, passesChecks: () => this.isHealthy, ticks: 1 });
    this.#plan.confirmSilence((address) => this.#inbox.some((one) => one.address === address));
    this.#apply();
  }

  #newPlan(): ProbePlan {
    const { probes, announcements } = this.#budgets;
    return new ProbePlan({
      probesPerSecond: probes.perSecond,
      ask: (question, kind) => probes.spend(0, { reserve: probeReserves[kind] }, () => this.#send(question, "probes")),
      announce: (question) => announcements.spend(0, {}, () => this.#send(question, "claims")),
    });
  }

  #send({ address, to, claim }: Question, kind: "probes" | "claims"): void {
    this.sentMs[kind].push(this.#nowMs);
    if (this.loses("out")) return;
    for (const other of this.#reached.filter(({ name }) => to === undefined || to === name)) {
      if (other.loses("in")) continue;
      if (claim !== undefined)
        other.#inbox.push({ address, from: this.name, claimant: claimantOf(this.name), ...claim });
      if (!other.has.has(address)) continue;
      other.sentMs.answers.push(this.#nowMs);
      if (!other.loses("out") && !this.loses("in")) this.#inbox.push({ address, from: other.name, holds: true });
    }
  }

  #apply(): void {
    this.has = new Set(this.state.addresses.flatMap(({ address, onHost }) => (onHost?.announce ? address : [])));
  }
}
