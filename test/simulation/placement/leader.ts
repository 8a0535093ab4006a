/**
 * Lets one coordinator place the shards, from what the real `candidatesOf` makes of its gossip, of the trackers' answers and of
 * the broken paths that members report.
 */
import type { ClusterMember } from "../../../src/cluster/membership/membership.ts";
import { candidatesOf } from "../../../src/coordinator/shards/candidates.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import type { Unreached } from "../../../src/core/api/reach.ts";
import type { Candidate } from "../../../src/core/placement/candidate.ts";
import type { PeerReplica, PeerReport } from "../../../src/core/placement/peers.ts";
import type { Member, SimulatedCluster } from "./cluster.ts";

/** How long a path must be broken before a member reports it. */
const confirmMs = 12_000;

export class SimulatedLeader {
  /** Names of the instances that are drained. */
  readonly drained = new Set<string>();
  /** A coordinator of version 0.6.0 runs too. It creates no epochs here. */
  hasOldCoordinator = false;
  /** Whether members report broken paths. Those of version 0.6.0 don't. */
  reportsPaths = true;
  readonly #cluster: SimulatedCluster;
  /** The tracker beside this coordinator. Its decider and its gossip serve as the coordinator's. */
  readonly #beside: Member;
  readonly #name: string;
  readonly #addresses = new Map<string, string>();
  #blocks: (from: string, tracker: string) => boolean = () => false;
  #blockedAtMs = 0;

  constructor(cluster: SimulatedCluster, beside: Member) {
    this.#cluster = cluster;
    this.#beside = beside;
    this.#name = `${hostNameOf(beside.name)}-coordinator`;
    cluster.candidatesAt = (member) => (member === beside ? this.#candidates() : undefined);
  }

  get name(): string {
    return this.#name;
  }

  /** Replaces the firewall's rules. They don't apply within a host. */
  block(blocks: (from: string, tracker: string) => boolean): void {
    this.#blocks = (from, tracker) => hostNameOf(from) !== hostNameOf(tracker) && blocks(from, tracker);
    this.#blockedAtMs = this.#cluster.nowMs;
  }

  #candidates(): readonly Candidate[] {
    const gossiped = [this.#cluster.candidateOf(this.#beside), ...this.#beside.view.values()];
    const { featureLevel: _, unreached: __, ...old } = this.#coordinator("old-coordinator");
    const members = [
      this.#coordinator(this.#name),
      ...(this.hasOldCoordinator ? [old] : []),
      ...gossiped.map((one) => this.#tracker(one)),
    ];
    // An agent runs its tracker only while it has shards.
    const answering = this.#cluster.alive.filter(
      ({ name, isAgent, held }) => !this.#blocks(this.#name, name) && (!isAgent || held.size > 0),
    );
    const reports = new Map(answering.map((one) => [one.name, this.#reportOf(one)]));
    const drained = [...this.drained].map((name) => ({ name, privateAddresses: [this.#addressOf(name)] }));
    return candidatesOf(members, this.#cluster.current, reports, { self: this.#name, drained });
  }

  #coordinator(name: string): ClusterMember {
    const address = this.#addressOf(name);
    return {
      ...{ name, roles: ["coordinator"], state: "alive", labels: {}, hosting: "ready", incarnation: 1 },
      ...{ services: { grpc: `${address}:7400` }, gossip: `${address}:7420`, featureLevel: 1 },
      ...(this.reportsPaths && { unreached: this.#unreachedBy(name) }),
    };
  }

  #tracker({ name, state, load, hosting, isApplicationLoad = false }: Candidate): ClusterMember {
    const roles = this.#cluster.members.get(name)?.isAgent ? (["agent", "tracker"] as const) : (["tracker"] as const);
    const services = { grpc: this.#endpointOf(name) };
    return { ...this.#coordinator(name), roles, state, load, hosting, isApplicationLoad, services };
  }

  #unreachedBy(from: string): Unreached[] {
    if (this.#cluster.nowMs - this.#blockedAtMs < confirmMs) return [];
    return this.#cluster.alive
      .filter(({ name }) => this.#blocks(from, name))
      .map(({ name }) => ({ service: "tracker", endpoint: this.#endpointOf(name), fault: "no-connection" }));
  }

  #reportOf({ name, known, held, caughtUp, isStuck, stalledCopies }: Member): PeerReport {
    const replicaOf = (shard: number): PeerReplica =>
      caughtUp.has(shard) || stalledCopies.has(shard)
        ? { phase: "serving", lag: caughtUp.has(shard) ? 0 : undefined, flows: 1, complete: true, applied: 1n }
        : { phase: "joining", lag: undefined, flows: 0, complete: false, applied: 0n };
    const replicas = new Map([...held].map((shard) => [shard, replicaOf(shard)]));
    const transferSteps = isStuck ? 0n : BigInt(Math.round(this.#cluster.nowMs));
    return { name, endpoint: this.#endpointOf(name), epoch: known, replicas, transferSteps };
  }

  #endpointOf(name: string): string {
    return `${this.#addressOf(name)}:${name === hostNameOf(name) ? 7411 : 7410}`;
  }

  #addressOf(name: string): string {
    const host = hostNameOf(name);
    const address = this.#addresses.get(host) ?? `10.0.0.${this.#addresses.size + 1}`;
    this.#addresses.set(host, address);
    return address;
  }
}
