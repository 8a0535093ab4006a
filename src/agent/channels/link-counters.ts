/**
 * Reads the links' packet counters from the kernel, and notices when they change and when this host no longer forwards
 * packets to an owner. The gateways' proofs pass here all the time, so that is noticed even while the clients are silent.
 */

import type { AgentState, Link, LinkId } from "../../core/node/state.ts";
import type { LinkReport } from "../../core/node/status.ts";
import { blockedTunnelText } from "../../host/dataplane/diagnosis/blocked-tunnel.ts";
import { HeldPackets } from "../../host/dataplane/diagnosis/held-packets.ts";
import { counterName } from "../../host/dataplane/nft/names.ts";
import type { Logger } from "../../runtime/log.ts";
import type { KernelState } from "../kernel/kernel-state.ts";
import type { LinkProbes } from "./link-probes.ts";
import { linkReport } from "./link-report.ts";
import { provenThrough } from "./paths.ts";

/** Values that the coordinator acts on or shows. */
const watched = [
  "followedPackets",
  "returnedPackets",
  "superseded",
  "probesSent",
  "probesAnswered",
  "fastPathObstacle",
  "interruption",
] as const;

type Kernel = Pick<KernelState, "counters" | "fastPathObstacle" | "firewallText">;

export class LinkCounters {
  readonly #kernel: Kernel;
  readonly #probes: LinkProbes;
  readonly #log: Logger;
  /** Packets towards the owners. */
  readonly #held = new Map<LinkId, HeldPackets>();
  /** Probes through the channels, and what comes back. */
  readonly #unanswered = new Map<LinkId, HeldPackets>();
  #links: readonly LinkReport[] = [];
  /** Why packets don't leave this host; undefined if they do. */
  #interruption: string | undefined;

  constructor(kernel: Kernel, probes: LinkProbes, log: Logger) {
    this.#kernel = kernel;
    this.#probes = probes;
    this.#log = log;
  }

  reports(): readonly LinkReport[] {
    return this.#links;
  }

  /** Reads the counters. Returns whether a report has changed. */
  count(state: AgentState): boolean {
    const before = this.#links;
    if (state.links.length === 0) {
      this.#links = [];
      this.#probes.tick(state, () => 0n);
      this.#held.clear();
      this.#unanswered.clear();
      return before.length > 0;
    }
    const counters = this.#kernel.counters();
    this.#probes.tick(state, (link) => counters.get(counterName("answered", link))?.packets ?? 0n);
    const through = provenThrough(state);
    const held = new Set(state.links.filter((link) => this.#isHeld(link, counters)).map(({ id }) => id));
    this.#explain(held.size > 0);
    this.#links = state.links.map((link) => {
      const report = linkReport(link, counters, this.#probes.countsOf(link.id), this.#kernel.fastPathObstacle(link.id));
      const blocked = this.#isSilent(report) ? blockedTunnelText(link) : undefined;
      const isHeld = held.has(link.id) || held.has(through.get(link.id) ?? link.id);
      const interruption = blocked ?? (isHeld ? this.#interruption : undefined);
      return { ...report, ...(interruption !== undefined && { interruption }) };
    });
    return this.#links.some((link, index) => hasChanged(link, before[index]));
  }

  /** If no probe was ever answered, a firewall may drop only them. */
  #isSilent({ id, probesSent, probesAnswered, returnedPackets }: LinkReport): boolean {
    const probes = this.#unanswered.get(id) ?? new HeldPackets();
    this.#unanswered.set(id, probes);
    return probes.areHeld({ entered: probesSent, left: probesAnswered + returnedPackets }) && probesAnswered > 0n;
  }

  #isHeld({ id, ownerEnd }: Link, counters: ReturnType<Kernel["counters"]>): boolean {
    if (ownerEnd) return false;
    const packets = this.#held.get(id) ?? new HeldPackets();
    this.#held.set(id, packets);
    const read = (kind: "entered" | "left") => counters.get(counterName(kind, id))?.packets ?? 0n;
    return packets.areHeld({ entered: read("entered"), left: read("left") });
  }

  /** Looks for the cause once, when packets begin to be held. */
  #explain(areHeld: boolean): void {
    if (areHeld === (this.#interruption !== undefined)) return;
    this.#interruption = areHeld ? this.#kernel.firewallText("packets of old connections") : undefined;
    if (this.#interruption === undefined) this.#log.info("this host forwards packets of old connections again");
    else this.#log.error(this.#interruption);
  }
}

function hasChanged(link: LinkReport, before: LinkReport | undefined): boolean {
  return before?.id !== link.id || watched.some((value) => link[value] !== before[value]);
}
