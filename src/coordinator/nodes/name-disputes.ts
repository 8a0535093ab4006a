/**
 * Hosts that ask for the name of a node on another host (SPEC F6). src/core/inventory/succession.ts decides. This file
 * collects the facts, has other nodes send echo requests to the owner, and tells operators about the refused hosts.
 */
import type { DetailedError } from "../../core/api/error.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { describeHost, type Host, hostOf, isSameHost, presentAddresses } from "../../core/inventory/host.ts";
import {
  type NameObstacle,
  obstacleToSuccession,
  type SuccessionFacts,
  silenceMinMs,
} from "../../core/inventory/succession.ts";
import type { NodeHello } from "../../core/node/status.ts";
import { stillHolds } from "../../core/remap/phase.ts";
import { hasPart } from "../../core/remap/projection.ts";
import { lostMs } from "../../core/remap/source-loss.ts";
import type { Bounds } from "../../core/remap/transition.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Leadership } from "../election/leadership.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { FencedNode } from "./fenced-node.ts";
import { arrivalMs } from "./node-pace.ts";

export interface NameDisputesParts {
  readonly cluster: ClusterState;
  readonly leadership: Pick<Leadership, "ledMs">;
  readonly bounds: Bounds;
  readonly clock: Clock;
  readonly log: Logger;
}

/** All times are monotonic. */
interface Claimant {
  readonly host: Host;
  readonly askedAtMs: number;
  readonly hasRunBesideOwner: boolean;
}

interface Dispute {
  /** By their link addresses. */
  readonly claimants: Map<string, Claimant>;
  /** Since when each of these nodes is to send echo requests to the owner. */
  witnesses: ReadonlyMap<FencedNode, number>;
  /** When a witness last reported an answer. */
  answeredAtMs: number;
}

/** A refused node asks again within two seconds, but may first try coordinators that don't answer. */
const forgetMs = 15_000;
const claimantsMax = 8;
const witnessesMax = 3;
/** Time for a witness to get its order, to send some echo requests, and to report. */
const probeMs = 3_000;

export class NameDisputes {
  readonly #parts: NameDisputesParts;
  readonly #disputes = new Map<string, Dispute>();

  constructor(parts: NameDisputesParts) {
    this.#parts = parts;
  }

  /** Why the host may not connect as this node; undefined if it may. */
  refusalOf(node: FencedNode, hello: NodeHello): DetailedError | undefined {
    const owner = this.#ownerOf(node);
    if (owner === undefined) this.#end(node.name);
    if (owner === undefined || isOwner(node, owner, hello)) return undefined;
    const dispute = this.#disputeOf(node.name);
    const claimant = this.#note(node, dispute, hostOf(hello));
    this.#probe(node, dispute);
    const facts = this.#factsOf(node, owner, dispute, claimant, hello);
    const obstacle = obstacleToSuccession(facts);
    if (obstacle === undefined) {
      this.#end(node.name);
      return undefined;
    }
    this.#publish();
    const message = refusalText(obstacle, hello, describeHost(owner, claimant.host), facts);
    return { code: "INVALID_ARGUMENT", message, cause: "name-in-use" };
  }

  /** The leader calls this at intervals. */
  advance(): void {
    if (this.#disputes.size === 0) return;
    const { cluster, clock } = this.#parts;
    for (const [name, dispute] of this.#disputes) {
      const node = cluster.nodes.get(name);
      for (const [key, { askedAtMs }] of dispute.claimants)
        if (clock.monotonicMs() - askedAtMs >= forgetMs) dispute.claimants.delete(key);
      if (node === undefined || dispute.claimants.size === 0) this.#disputes.delete(name);
      else this.#probe(node, dispute);
    }
    this.#publish();
  }

  #end(name: string): void {
    if (this.#disputes.delete(name)) this.#publish();
  }

  /** A gateway has no connections, so it keeps its name only while it is connected. */
  #ownerOf({ name, kind, connected, hello }: FencedNode): Host | undefined {
    if (kind === "gateway" && !connected) return undefined;
    return hello === undefined ? this.#parts.cluster.inventory.nodes.get(name)?.host : hostOf(hello);
  }

  #disputeOf(name: string): Dispute {
    const fresh = { claimants: new Map(), witnesses: new Map(), answeredAtMs: Number.NEGATIVE_INFINITY };
    const dispute = this.#disputes.get(name) ?? fresh;
    this.#disputes.set(name, dispute);
    return dispute;
  }

  #note({ name, connected }: FencedNode, { claimants }: Dispute, host: Host): Claimant {
    const { clock, log } = this.#parts;
    const key = host.linkAddresses.join();
    const known = claimants.get(key);
    const hasRunBesideOwner = connected || known?.hasRunBesideOwner === true;
    const claimant = { host, askedAtMs: clock.monotonicMs(), hasRunBesideOwner };
    if (known === undefined && claimants.size >= claimantsMax) return claimant;
    if (known === undefined) log.warn({ node: name, from: host.addresses }, "another host asks for the name of a node");
    claimants.set(key, claimant);
    return claimant;
  }

  /** Keeps the witnesses that are still connected, adds others, and reads their reports. */
  #probe(node: FencedNode, dispute: Dispute): void {
    const { cluster, clock } = this.#parts;
    const witnesses = new Map([...dispute.witnesses].filter(([witness]) => canWitness(witness)));
    for (const other of cluster.nodes.values()) {
      if (witnesses.size === witnessesMax) break;
      if (other !== node && !witnesses.has(other) && canWitness(other)) witnesses.set(other, clock.monotonicMs());
    }
    dispute.witnesses = witnesses;
    if (this.#answers(node, dispute)) dispute.answeredAtMs = clock.monotonicMs();
  }

  /** The owner's addresses at which an answer can only be the owner's. */
  #probedOf(node: FencedNode, { claimants }: Dispute): readonly IpAddress[] {
    const { claims } = this.#parts.cluster;
    const addresses = node.kind === "agent" ? (this.#ownerOf(node)?.addresses ?? []) : [];
    const claimed = [...claimants.values()].flatMap(({ host }) => host.addresses);
    return addresses.filter((own) => !claimed.includes(own) && claims.holdersOf(own).every((one) => one === node.name));
  }

  #answers(node: FencedNode, dispute: Dispute): boolean {
    const probed = this.#probedOf(node, dispute);
    return [...dispute.witnesses.keys()].some((witness) =>
      witness.facts().status.hosts?.some(({ host, answers }) => answers && probed.includes(host)),
    );
  }

  #factsOf(node: FencedNode, owner: Host, dispute: Dispute, claimant: Claimant, hello: NodeHello): SuccessionFacts {
    const { cluster, leadership, bounds, clock } = this.#parts;
    const { name } = node;
    const nowMs = clock.monotonicMs();
    const drains = cluster.openRemapsAt(name).filter(({ record }) => record.source === name && stillHolds(record));
    // The holder of a draining address also hears the owner through their channel.
    const signsMs = drains.flatMap(({ live }) => live.silence?.sinceMs ?? []);
    const heardAtMs = Math.max(node.heardAtMs ?? nowMs - leadership.ledMs, dispute.answeredAtMs, ...signsMs);
    const areAddressesTaken = owner.addresses.length > 0 && this.#probedOf(node, dispute).length === 0;
    const reported = [...dispute.witnesses].map(([witness, sinceMs]) => (witness.heardAtMs ?? 0) - sinceMs >= probeMs);
    return {
      isOwnerConnected: node.connected,
      ownerAnswers: this.#answers(node, dispute),
      isOwnerInUse: cluster.addressesAt(name).some((address) => {
        const remaps = cluster.addressRemaps(address);
        return remaps !== undefined && hasPart(name, remaps);
      }),
      silentMs: nowMs - heardAtMs,
      goneMs: bounds.failoverLostMs ?? bounds.sourceLostMs,
      drainLostMs: drains.length === 0 ? undefined : Math.max(...drains.map(({ record }) => lostMs(record, bounds))),
      arrivalMs: node.hello === undefined ? arrivalMs(cluster.nodes.size) : 0,
      areAddressesTaken,
      hasRunBesideOwner: claimant.hasRunBesideOwner,
      isProbeOpen: !areAddressesTaken && reported.length > 0 && !reported.includes(true),
      isMisconfigured: presentAddresses(hello).length === 0,
    };
  }

  #publish(): void {
    const { cluster } = this.#parts;
    const troubles = new Map<string, string>();
    const probes = new Map<string, readonly IpAddress[]>();
    for (const [name, dispute] of this.#disputes) {
      const node = cluster.nodes.get(name);
      const owner = node && this.#ownerOf(node);
      if (node === undefined || owner === undefined) continue;
      troubles.set(name, troubleText(owner, [...dispute.claimants.values()]));
      const probed = this.#probedOf(node, dispute);
      for (const witness of probed.length === 0 ? [] : dispute.witnesses.keys())
        probes.set(witness.name, [...(probes.get(witness.name) ?? []), ...probed]);
    }
    cluster.nameTroubles = troubles;
    cluster.nameProbes = probes;
  }
}

/** The same process is the owner, and so is the same kernel once its last stream has ended. */
function isOwner({ hello: last, connected }: FencedNode, owner: Host, hello: NodeHello): boolean {
  const isSameKernel = !connected && hello.kernel !== undefined && hello.kernel === last?.kernel;
  return hello.boot === last?.boot || isSameKernel || isSameHost(owner, hello);
}

/** A node that is held back gets no orders. */
function canWitness({ connected, unexplained, hello }: FencedNode): boolean {
  return connected && unexplained === undefined && hello?.features?.includes("failover") === true;
}

function refusalText(obstacle: NameObstacle, hello: NodeHello, owner: string, facts: SuccessionFacts): string {
  const { name, privateAddresses } = hello;
  const remedy = "give this node another name, or stop that one";
  const silence = `${Math.ceil(silenceMinMs(facts) / 1_000)} s`;
  const texts: Record<NameObstacle, string> = {
    connected: `${name} is connected from ${owner}: ${remedy}`,
    answers: `${name} is the name of ${owner}, which still answers: give this node another name, or switch that host off`,
    misconfigured: `${name} is the name of ${owner}, and this host does not have ${privateAddresses.join(", ")}: give this node another name, or correct privateAddresses if it replaces that host`,
    "may-return": `${name} is the name of ${owner}, which may still have connections: this node gets the name when that host has been silent for ${silence}`,
  };
  return texts[obstacle];
}

function troubleText(owner: Host, claimants: readonly Claimant[]): string {
  const refused = claimants.map(({ host }) => describeHost(host, owner)).join(" and to ");
  return `its name belongs to ${describeHost(owner, claimants[0]?.host)}, and is refused to ${refused}`;
}
