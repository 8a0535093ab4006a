/** The floating addresses of an agent in a cluster: creates their parts, and runs them. */

import type { AgentConfig } from "../../src/agent/config.ts";
import { FloatingFlows, isLeftOut } from "../../src/agent/floating/flows.ts";
import { FloatingMember } from "../../src/agent/floating/member.ts";
import { OwnerHints } from "../../src/agent/floating/owner-hints.ts";
import { KernelOwnerSets } from "../../src/agent/floating/owner-sets.ts";
import { PeerNames } from "../../src/agent/floating/peer-names.ts";
import type { FlowEvents } from "../../src/agent/flows/flow-events.ts";
import type { HostListings } from "../../src/agent/flows/host-listings.ts";
import type { ListedFlows } from "../../src/agent/flows/listings.ts";
import { Outbox } from "../../src/cluster/bus/outbox.ts";
import { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import type { FlowKey } from "../../src/core/flow/flow.ts";
import type { FloatingReport } from "../../src/core/node/status.ts";
import { openAgentParts } from "../../src/floating/agent-parts.ts";
import { hasUdpFlow } from "../../src/floating/counting/udp-flows.ts";
import { FloatingAgent } from "../../src/floating/floating-agent.ts";
import { FloatingKernelReader } from "../../src/floating/kernel-reader.ts";
import { sysctlFile } from "../../src/floating/removal.ts";
import { tickMs } from "../../src/floating/schedule.ts";
import type { AddressSource } from "../../src/floating/sources/source.ts";
import { peersOf } from "../../src/host/dataplane/floating/layout.ts";
import { openConntrack } from "../../src/host/kernel/conntrack/conntrack.ts";
import { SavedSysctls } from "../../src/host/kernel/sysctl.ts";
import { systemClock as clock } from "../../src/runtime/clock.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { News } from "../../src/runtime/pulse.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { WorkCost } from "../../src/runtime/work-cost.ts";
import { awaitPeers } from "./floating-start.ts";

/** The parts of the cluster's agent that the floating addresses use. */
export interface ClusterLinks {
  readonly flowEvents: FlowEvents;
  readonly trackers: TrackerClient;
  /** Sends the agent's status to the coordinator. */
  report(): void;
}

/** The shortest pause after a listing of the flows, and the largest share of the time that listings may take. */
const listingPauseMs = 1_000;
const listingShare = 0.1;
/** The period of both loops while the agent has no floating address. A new list of addresses ends their wait. */
const idlePeriodMs = 2_000;

export class ClusterFloating implements Disposable {
  readonly agent: FloatingAgent;
  readonly #resources: DisposableStack;
  readonly #config: AgentConfig;
  readonly #log: Logger;
  readonly #news = { ticks: new News(), listings: new News() };
  #member: FloatingMember | undefined;

  /**
   * Writes the rules, and leaves the boot gate to the cluster's state. Without floating addresses it removes what an earlier
   * configuration has left in the kernel.
   */
  constructor(config: AgentConfig, configFile: string, log: Logger) {
    this.#config = config;
    this.#log = log;
    const sysctls = new SavedSysctls(sysctlFile(config), (message) => log.error(message));
    const settings = {
      ...config,
      floating: config.floating ?? [],
      hasOwnerSets: true,
      countsBytes: true,
      leavesGate: true,
    };
    this.#resources = new DisposableStack();
    this.agent = this.#resources.use(new FloatingAgent(openAgentParts(settings, { configFile, sysctls, log, clock })));
  }

  get reports(): readonly FloatingReport[] {
    return this.#member?.reports ?? [];
  }

  flows(listings: HostListings): ListedFlows {
    return new FloatingFlows(() => this.agent.addresses, listings, this.#resources.use(new FloatingKernelReader()));
  }

  /** Returns a test of whether the rules keep a UDP flow. Its result is undefined if their set need not have the flow. */
  datagramTest(): (key: FlowKey) => boolean | undefined {
    const netfilter = this.#resources.use(openConntrack());
    return (key) => {
      const entry = this.agent.addresses.find(({ address }) => address === key.address);
      if (entry === undefined || isLeftOut(entry, key.port)) return undefined;
      return hasUdpFlow(netfilter, key) || (entry.keep === "planned" ? undefined : false);
    };
  }

  /** Takes each list of the source. Throws the abort reason. */
  follow(source: AddressSource, signal: AbortSignal): Promise<void> {
    return this.agent.follow(source, signal, () => {
      for (const news of Object.values(this.#news)) news.notify();
    });
  }

  /** Resolves when keepalived may start. Call it beside {@link run}. */
  ready(signal: AbortSignal): Promise<void> {
    return awaitPeers(this.agent, () => sleep(tickMs, signal));
  }

  /** Throws the abort reason. */
  async run({ flowEvents, trackers, report }: ClusterLinks, signal: AbortSignal): Promise<void> {
    const { agent } = this;
    const { name: instance, coordinators: endpoints } = this.#config;
    const log = this.#log;
    const peers = () => peersOf(agent.addresses);
    using coordinators = new BatonClient(endpoints, { signal });
    using sets = new KernelOwnerSets(() => (agent.hasOwnerSets ? peers() : []));
    using hints = new OwnerHints({ watch: (query, stop) => trackers.watch(query, { signal: stop }), log }, sets);
    const names = new PeerNames({ peers, list: () => coordinators.listFloatingAddresses({ instance }), clock, log });
    const onDrop = (): void => log.warn("dropped the oldest event of a move, because too many wait for NATS");
    const outbox = new Outbox({ bus: flowEvents.bus, onDrop, clock, log });
    const survey = () => agent.surveyPeers();
    const parts = { instance, agent, survey, names, hints, outbox, clock, log };
    this.#member = new FloatingMember({ ...parts, onChange: report });
    await Promise.all([
      this.#tick(this.#member, signal),
      this.#publishFlows(flowEvents, signal),
      names.run(signal),
      outbox.run(signal),
    ]);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  async #tick(member: FloatingMember, signal: AbortSignal): Promise<never> {
    for (;;) {
      member.tick();
      if (this.agent.addresses.length === 0) await this.#news.ticks.waitOrPulse(clock, idlePeriodMs, signal);
      await this.agent.tick(signal);
    }
  }

  async #publishFlows({ observer }: FlowEvents, signal: AbortSignal): Promise<never> {
    const cost = new WorkCost();
    for (;;) {
      const beganMs = clock.monotonicMs();
      await observer.pollListed().catch((error: unknown) => {
        signal.throwIfAborted();
        this.#log.warn({ error }, "could not list the flows of the floating addresses: trying again");
      });
      if (this.agent.addresses.length === 0) await this.#news.listings.waitOrPulse(clock, idlePeriodMs, signal);
      else await sleep(cost.periodMs(clock.monotonicMs() - beganMs, listingShare, listingPauseMs), signal);
    }
  }
}
