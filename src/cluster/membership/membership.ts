/**
 * The members of the cluster as this process sees them: what they are, what they offer, how busy they are.
 *
 * Also represents this process in the gossip: it joins through any seed, publishes its load, and leaves when it is
 * disposed. Before {@link ClusterMembership.join} it is not a member, so that no other member connects to services that
 * are not ready. Code that places work reads {@link Membership.members} and follows {@link Membership.changes}.
 */

import { once } from "node:events";
import type { Registry } from "prom-client";
import { Gauge } from "prom-client";
import type { Unreached } from "../../core/api/reach.ts";
import type { HostingReadiness } from "../../core/placement/candidate.ts";
import { type Clock, systemClock } from "../../runtime/clock.ts";
import { ListenFault } from "../../runtime/listen-fault.ts";
import type { Logger } from "../../runtime/log.ts";
import { everyPulse, nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import { ServiceError } from "../../runtime/service-error.ts";
import { version } from "../../runtime/version.ts";
import type { Identity } from "../authority/identity.ts";
import { ownIdentity } from "../authority/own-identity.ts";
import { type GossipConfig, lanConfig } from "../gossip/config.ts";
import type { EnvelopeOptions } from "../gossip/io/envelope.ts";
import type { FeedEvent } from "../gossip/io/event-feed.ts";
import { Keyring } from "../gossip/io/keyring.ts";
import { registerGossipMetrics } from "../gossip/io/metrics.ts";
import { Gossip } from "../gossip/io/node.ts";
import { openSockets } from "../gossip/io/sockets.ts";
import { loadLevels, type Member, type MemberAddress, type MemberState } from "../gossip/member.ts";
import { decodeMetadata, encodeMetadata, type MemberRole } from "../gossip/metadata.ts";
import { type KnownEndpoints, knownEndpoints } from "../rpc/known-endpoints.ts";
import { type Characteristics, characteristics } from "./characteristics.ts";
import type { GossipSection } from "./config.ts";
import {
  applicationLoadOf,
  type BatonUse,
  isApplicationCause,
  LoadAverage,
  LoadMeter,
  loadOf,
  samplePeriodMs,
  smoothed,
} from "./load.ts";
import { literalSeeds, type Resolve, resolveBySystem, watchSeeds } from "./seeds.ts";

export interface ClusterMember {
  readonly name: string;
  readonly roles: readonly MemberRole[];
  readonly state: MemberState;
  /**
   * 0 to 1, in steps of 1/7, as published by the member. A change may be published up to half a minute late.
   * Undefined if it is unknown.
   */
  readonly load?: number | undefined;
  /** Most of the load comes from other programs than baton's. Only agents report it. */
  readonly isApplicationLoad?: boolean;
  /** Endpoints of its services: `grpc`. */
  readonly services: Readonly<Record<string, string>>;
  /** Configured labels, such as `zone`. */
  readonly labels: Readonly<Record<string, string>>;
  /** Whether a tracker accepts shards. Has no meaning for other members. */
  readonly hosting: HostingReadiness;
  /** Undefined if the member does not publish them. */
  readonly characteristics?: Characteristics;
  /** Of baton. Undefined before 0.3.0. */
  readonly version?: string;
  /** What its version can do; see {@link featureLevel}. Undefined up to version 0.6.0. */
  readonly featureLevel?: number;
  /** What an operator should mend on its host. Agents report that to the leader instead. */
  readonly trouble?: string;
  /** The services that it needs and can't reach. Undefined up to version 0.6.0. */
  readonly unreached?: readonly Unreached[];
  /** Address of the member's gossip port. */
  readonly gossip: string;
  /** Only the member itself increases it: at each start, refutation and change of its metadata. */
  readonly incarnation: number;
}

/** `conflict`: another process, at the address `claimant`, uses the name of a live member or of this one. */
export type MembershipChange =
  /** The whole membership, which replaces everything reported before. Sent first, and after changes were missed. */
  | { readonly kind: "members"; readonly members: readonly ClusterMember[] }
  | {
      readonly kind: "joined" | "updated" | "load" | "suspect" | "refuted" | "dead" | "left";
      readonly member: ClusterMember;
    }
  | { readonly kind: "conflict"; readonly member: ClusterMember; readonly claimant: string };

/** The part that other modules depend on. {@link ClusterMembership} implements it. */
export interface Membership {
  readonly self: ClusterMember;
  /** Includes this process, and members that died or left within the last day. */
  members(): readonly ClusterMember[];
  /** Yields `members`, then every change in order. A slow reader misses changes and receives `members` again. */
  changes(signal: AbortSignal): AsyncGenerator<MembershipChange, void, undefined>;
}

/** Metadata that a member can change while it runs. */
export interface Offer {
  readonly roles: readonly MemberRole[];
  readonly services: Readonly<Record<string, string>>;
  /** Default: ready. */
  readonly hosting?: HostingReadiness;
}

export interface MembershipOptions extends Offer {
  readonly name: string;
  readonly section: GossipSection;
  readonly log: Logger;
  /** Load, 0 to 1, of other processes that work for this member. The member's load is the highest of all. */
  readonly loadElsewhere?: () => number;
  /** Measures baton's other processes on this host. With it, the member publishes whether other programs cause its load. */
  readonly batonUse?: (signal: AbortSignal) => Promise<BatonUse>;
  /** Provides the keys, unless the section has some. */
  readonly identity?: Identity | undefined;
  /** Timing of the protocol; for tests. */
  readonly config?: GossipConfig;
  readonly clock?: Clock;
  readonly resolve?: Resolve;
}

/** 1: the member publishes no load before it has measured one. As a coordinator, it places shards by host. */
const featureLevel = 1;
/** Earlier versions publish a load of 0 at their start, and may correct it only after half a minute. */
const firstLoadDoubtMs = 45_000;
const firstSampleMs = 1_000;
const troublePeriodMs = 1_000;

export class ClusterMembership implements Membership, AsyncDisposable {
  readonly #gossip: Gossip;
  readonly #options: MembershipOptions;
  readonly #end = new AbortController();
  #tasks: readonly Promise<void>[] = [];
  #load = 0;
  #applicationLoad = 0;
  #isApplicationLoad = false;
  #offer: Offer | undefined;
  #readTrouble: (() => string | undefined) | undefined;
  #trouble: string | undefined;
  #readUnreached: (() => readonly Unreached[]) | undefined;
  #unreached: readonly Unreached[] = [];

  private constructor(gossip: Gossip, options: MembershipOptions) {
    this.#gossip = gossip;
    this.#options = options;
  }

  /** Call it once, when the services are ready. The other members are found in the background. */
  join(): void {
    const { section, log } = this.#options;
    const { signal } = this.#end;
    this.#gossip.start();
    log.info({ gossip: this.#gossip.self.profile.address, seeds: section.seeds.length }, "started gossip");
    this.#tasks = [this.#measure(signal), this.#logChanges(signal), this.#followSeeds(signal)];
    if (this.#offer !== undefined) this.offer(this.#offer);
  }

  /** Changes what the member publishes, at once or when it joins. Must be a part of what was passed to {@link open}. */
  offer(offer: Offer): void {
    this.#offer = offer;
    if (this.#tasks.length === 0) return;
    this.#gossip.setMetadata(
      metadataOf({ ...this.#options, ...offer }, this.#isApplicationLoad, this.#trouble, this.#unreached),
    );
  }

  /** The member calls `read` every second. Gossip needs neither NATS nor a leader, which the trouble may have stopped. */
  publishTrouble(read: () => string | undefined): void {
    this.#readTrouble = read;
  }

  /** The member calls `read` every second, and adds the members that its own UDP packets don't reach. */
  publishUnreached(read: () => readonly Unreached[]): void {
    this.#readUnreached = read;
  }

  #updateTrouble(): void {
    const trouble = this.#readTrouble?.();
    const unreached = [
      ...(this.#readUnreached?.() ?? []),
      ...this.#gossip.udpBlocked.map((endpoint): Unreached => ({ service: "gossip", endpoint, fault: "no-udp" })),
    ];
    if (trouble === this.#trouble && JSON.stringify(unreached) === JSON.stringify(this.#unreached)) return;
    this.#unreached = unreached;
    this.#trouble = trouble;
    this.offer(this.#offer ?? this.#options);
  }

  /** Opens the gossip ports. Rejects with a ServiceError. */
  static async open(options: MembershipOptions): Promise<ClusterMembership> {
    const { section, name, identity = ownIdentity() } = options;
    const metadata = metadataOf(options);
    // Fail now if the metadata would become too long when `hosting` changes.
    metadataOf({ ...options, hosting: "draining" });
    const { host, port } = section.listen;
    const transport = await openSockets({ host, port }).catch((error: unknown) => {
      const cause = error instanceof Error ? error : new Error(String(error));
      throw new ListenFault("gossip.listen", `${host}:${port}`, cause);
    });
    const gossip = new Gossip(
      {
        config: options.config ?? lanConfig,
        name,
        ...(section.advertise !== undefined && { advertise: section.advertise }),
        metadata,
        seeds: literalSeeds(section.seeds),
        envelope: envelopeOf(section, identity),
        clock: options.clock ?? systemClock,
        random: Math.random,
      },
      transport,
    );
    const membership = new ClusterMembership(gossip, options);
    const change = identity?.onChange(() => {
      // The other members no longer accept calls from a revoked one.
      if (identity.isRevoked) void gossip.leave();
      else gossip.encrypt(envelopeOf(section, identity));
    });
    if (change !== undefined) membership.#end.signal.addEventListener("abort", () => change[Symbol.dispose]());
    return membership;
  }

  get self(): ClusterMember {
    return memberOf(this.#gossip.self);
  }

  members(): readonly ClusterMember[] {
    const nowMs = (this.#options.clock ?? systemClock).monotonicMs();
    return this.#gossip.members().map((member) => {
      const known = memberOf(member);
      const isNew = known.featureLevel === undefined && nowMs - member.changedAtMs < firstLoadDoubtMs;
      return isNew && known.load === 0 ? { ...known, load: undefined } : known;
    });
  }

  async *changes(signal: AbortSignal): AsyncGenerator<MembershipChange, void, undefined> {
    for await (const event of this.#gossip.events(signal)) yield changeOf(event);
  }

  register(registry: Registry): void {
    registerGossipMetrics(this.#gossip, registry);
    const load = (): number => this.#load;
    new Gauge({
      name: "baton_gossip_load",
      help: "Measured load of this member, 0 to 1; other members receive one of eight levels",
      registers: [registry],
      collect() {
        this.set(load());
      },
    });
  }

  /** Announces that this member leaves. Resolves when the others know it, or after five seconds. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.abort(new Error("this member has left the gossip"));
    await Promise.all(this.#tasks);
    await this.#gossip.leave();
    await this.#gossip[Symbol.asyncDispose]();
  }

  /** Gives the gossip the configured seeds and the learnt ones, and begins again whenever these change. */
  async #followSeeds(signal: AbortSignal): Promise<void> {
    const { section, log, resolve = resolveBySystem, identity = ownIdentity() } = this.#options;
    const known = learntSeeds(section, identity);
    const current = (): string[] => [...new Set([...section.seeds, ...(known?.all("seeds") ?? [])])].sort();
    const onSeeds = (seeds: readonly MemberAddress[]): void => this.#gossip.setSeeds(seeds);
    while (!signal.aborted) {
      const seeds = current();
      const changed = new AbortController();
      using _change = known?.onChange(() => current().join() !== seeds.join() && changed.abort());
      if (known !== undefined) onSeeds(literalSeeds(seeds));
      const until = AbortSignal.any([signal, changed.signal]);
      await watchSeeds({ seeds, resolve, onSeeds, log, signal: until });
      if (!until.aborted) await once(until, "abort");
    }
  }

  async #measure(signal: AbortSignal): Promise<void> {
    const { clock = systemClock, section, loadElsewhere = () => 0, batonUse } = this.#options;
    using meter = new LoadMeter();
    using _troubles = everyPulse(systemClock, troublePeriodMs, () => this.#updateTrouble());
    const average = new LoadAverage(this.#options.config ?? lanConfig);
    let atMs = clock.monotonicMs();
    try {
      await systemClock.sleep(firstSampleMs, signal);
      for (;;) {
        const nowMs = clock.monotonicMs();
        const sample = meter.sample();
        const now = Math.max(loadOf(sample, section.load), loadElsewhere());
        average.add(now, nowMs - atMs);
        const { load } = average;
        if (batonUse !== undefined)
          this.#publishCause(load, applicationLoadOf(sample, await batonUse(signal), section.load), nowMs - atMs);
        atMs = nowMs;
        this.#load = load;
        if (average.isKnown) this.#gossip.setLoad(load);
        await nextPulse(systemClock, samplePeriodMs(Math.max(load, now)), signal);
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  #publishCause(load: number, applicationLoad: number, elapsedMs: number): void {
    this.#applicationLoad = smoothed(this.#applicationLoad, applicationLoad, elapsedMs);
    const isCause = isApplicationCause(load, this.#applicationLoad, this.#isApplicationLoad);
    if (isCause === this.#isApplicationLoad) return;
    this.#isApplicationLoad = isCause;
    this.offer(this.#offer ?? this.#options);
  }

  async #logChanges(signal: AbortSignal): Promise<void> {
    const { log } = this.#options;
    try {
      for await (const change of this.changes(signal)) {
        if (change.kind === "members" || change.kind === "load") continue;
        const { name: member, gossip } = change.member;
        if (change.kind === "conflict")
          log.warn({ member, gossip, claimant: change.claimant }, "two members use the same name; rename one of them");
        else log.info({ member, gossip, change: change.kind }, "a member changed");
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }
}

/** A service without the section `gossip` forms a cluster of its own. */
function learntSeeds({ seeds, listen }: GossipSection, identity: Identity | undefined): KnownEndpoints | undefined {
  return identity === undefined || (seeds.length === 0 && listen.port === 0) ? undefined : knownEndpoints(identity);
}

function metadataOf(
  { roles, services, hosting = "ready", section }: MembershipOptions,
  isApplicationLoad = false,
  trouble?: string,
  unreached: readonly Unreached[] = [],
): Uint8Array {
  const { cpus, memoryMiB } = characteristics();
  const labels = { ...section.labels, cpus: String(cpus), memoryMiB: String(memoryMiB) };
  // No configured label begins with an underscore. Labels that fitted before the level existed must still fit.
  const withLevel = { ...labels, _level: String(featureLevel) };
  const fits = encodeMetadata({ roles, services, labels: withLevel, hosting: "draining" }).ok;
  const encoded = encodeMetadata({
    roles,
    services,
    labels: fits ? withLevel : labels,
    hosting,
    release: version,
    isApplicationLoad,
    trouble,
    unreached,
  });
  if (!encoded.ok) throw new ServiceError(`gossip.labels: ${encoded.message}`);
  return encoded.bytes;
}

/** Keys of the section precede those that the coordinators distribute. */
function envelopeOf({ label, encryption }: GossipSection, identity: Identity | undefined): EnvelopeOptions {
  const { mode, keys } = encryption.keys.length > 0 ? encryption : (identity?.trust.gossip ?? encryption);
  if (keys.length === 0) return { label, mode, keyring: undefined };
  const keyring = Keyring.parse(keys);
  if (!keyring.ok) throw new ServiceError(`gossip.encryption.keys: ${keyring.error}`);
  return { label, mode, keyring: keyring.value };
}

function memberOf({ profile, state, incarnation, load }: Member): ClusterMember {
  const {
    roles,
    services,
    labels: published,
    hosting = "ready",
    release,
    isApplicationLoad,
    trouble,
    unreached,
  } = decodeMetadata(profile.metadata);
  const { cpus, memoryMiB, _level: level, ...labels } = published;
  const measured = { cpus: Number(cpus), memoryMiB: Number(memoryMiB) };
  const isMeasured = measured.cpus > 0 && measured.memoryMiB > 0;
  return {
    name: profile.name,
    roles,
    state,
    ...(load !== undefined && { load: load / (loadLevels - 1) }),
    ...(isApplicationLoad && { isApplicationLoad }),
    services,
    labels,
    hosting,
    ...(isMeasured && { characteristics: measured }),
    ...(release !== undefined && { version: release }),
    ...(level !== undefined && { featureLevel: Number(level) }),
    ...(trouble !== undefined && { trouble }),
    ...(unreached !== undefined && { unreached }),
    gossip: profile.address,
    incarnation,
  };
}

function changeOf(event: FeedEvent): MembershipChange {
  if (event.kind === "resync") return { kind: "members", members: event.members.map(memberOf) };
  if (event.kind === "conflict") return { kind: "conflict", member: memberOf(event.member), claimant: event.claimant };
  return { kind: event.kind, member: memberOf(event.member) };
}
