/** The facts from which the agent's part in connection tracking follows. tracking-plan.ts decides. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { type AgentState, isAtRest } from "../../core/node/state.ts";
import type { AgentHost } from "../../host/dataplane/agent/agent-host.ts";
import { planTracking, type TrackingKind, type TrackingPlan } from "../../host/dataplane/agent/tracking-plan.ts";
import { conntrackUsage, loadConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { RulesetMemo } from "../../host/kernel/nftables/ruleset-memo.ts";
import { type ForeignTracking, readForeignTracking } from "../../host/kernel/nftables/tracking-rules.ts";
import { readSysctl, type Sysctl } from "../../host/kernel/sysctl.ts";

const timestamps: Sysctl = { path: "net/netfilter/nf_conntrack_timestamp", value: "1" };
export const accounting: Sysctl = { path: "net/netfilter/nf_conntrack_acct", value: "1" };

export interface TrackingOptions {
  readonly trackExternalOnly: boolean;
  /** Default: `always`. */
  readonly tracking?: TrackingKind;
  readonly trackedPorts?: readonly Port[];
}

export class HostTracking {
  readonly #options: TrackingOptions;
  readonly #foreign = new RulesetMemo<ForeignTracking>();
  readonly #netfilter: NetlinkSocket;
  #isShared: boolean;
  #othersUntrack = false;
  #entriesMax = 0;
  /** As in the plan. */
  isPaused = false;
  isCrowded = false;
  /** A failover needs the trackers to know the connections of a host that has died. */
  isGuarded = false;
  /** Set while connection events are on. */
  connectionEvents: { readonly floating: readonly IpAddress[]; readonly countsBytes: boolean } | undefined;
  /** Those of the sysctls for connection events that this kernel has. */
  readonly #eventSysctls: readonly Sysctl[];

  constructor(options: TrackingOptions, netfilter: NetlinkSocket) {
    this.#options = options;
    this.#netfilter = netfilter;
    this.#isShared = !options.trackExternalOnly;
    loadConntrack(netfilter);
    this.#eventSysctls = [timestamps, accounting].filter(({ path }) => readSysctl(path) !== undefined);
    this.reread();
  }

  /** Whether other programs need tracking. It stays true, because firewalls reload their rules. */
  get isShared(): boolean {
    return this.#isShared;
  }

  /** Reads the rules of other programs and the size of the table. Returns whether that has changed anything. */
  reread(): boolean {
    const before = `${this.#isShared} ${this.#othersUntrack} ${this.#entriesMax}`;
    const { needs, exempts } = readForeignTracking(this.#netfilter, this.#foreign);
    this.#isShared ||= needs;
    this.#othersUntrack ||= exempts;
    this.#entriesMax = conntrackUsage()?.max ?? 0;
    return before !== `${this.#isShared} ${this.#othersUntrack} ${this.#entriesMax}`;
  }

  plan(state: AgentState | undefined): TrackingPlan {
    const { tracking = "always", trackedPorts = [] } = this.#options;
    const plan = planTracking({
      isMoving: state !== undefined && !isAtRest(state),
      isContinuous: tracking === "always" || this.isGuarded,
      isShared: this.#isShared,
      isPaused: this.isPaused,
      isCrowded: this.isCrowded,
      ports: trackedPorts,
      entriesMax: this.#entriesMax,
    });
    const events = this.connectionEvents;
    if (events === undefined || plan.trackedAtRest !== undefined) return plan;
    const wanted = this.#eventSysctls.filter((sysctl) => sysctl !== accounting || events.countsBytes);
    return { ...plan, sysctls: [...plan.sysctls, ...wanted] };
  }

  /** What the rules depend on. */
  of(state: AgentState): Pick<AgentHost, "trackExternalOnly" | "trackedAtRest" | "othersUntrack" | "trackedInFabric"> {
    const { trackedAtRest } = this.plan(state);
    const trackedInFabric = this.connectionEvents?.floating;
    return { trackExternalOnly: !this.#isShared, trackedAtRest, trackedInFabric, othersUntrack: this.#othersUntrack };
  }
}
