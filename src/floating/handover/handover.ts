/** The steps in which this host hands its floating addresses to its peers, and takes them back. */

import type { ClientEvidence } from "../../core/api/maintenance.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { Fault } from "../../core/maintenance/facts.ts";
import { type FloatingAddress, peersOf, sharedWith } from "../../host/dataplane/floating/layout.ts";
import { justFailedMs, type PriorityFloor, type PriorityHold } from "../../host/dataplane/floating/vrrp-rules.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Mover } from "../movers/mover.ts";
import type { Trouble } from "../peer-paths.ts";
import { DrainRequestFile, prioritiesPort, type Service, servicesMax } from "../planned/drain-request.ts";
import { type Inquiry, InquiryFile } from "../planned/inquiry.ts";
import { type Advertised, floorsOf, withoutHolds } from "../planned/priorities.ts";
import { answerOf } from "../planned/questions.ts";
import type { PeerReadiness } from "../planned/readiness.ts";
import type { UdpWatch } from "../quiet-clients/quiet-clients.ts";
import { HoldFile } from "./hold-file.ts";
import { type HandoverContext, type HandoverHost, openHandoverHost } from "./host.ts";
import { HandoverFile } from "./record.ts";
import type { HandoverSettings } from "./settings.ts";
import {
  asIfPrepared,
  hasHealthyPeers,
  lacksAll,
  objectionTo,
  unboundTrouble,
  unconfirmedText,
  warningsOf,
} from "./verdict.ts";

const pollMs = 100;
/** How long after the move a server has to bind the address, and its agent to say so. */
const bindMs = 5_000;
/**
 * How long an address may seem to have no holder. After a firewall has removed baton's rules, the peers' reports are missing for a
 * moment.
 */
const doubtMs = 1_500;
/**
 * How long the drain request stays after a peer's check has failed. Meanwhile keepalived takes the addresses back, and the peer must
 * treat that move as a failover, not as a planned return.
 */
const failoverMs = 0.6 * justFailedMs;
/** A peer's keepalived may be restarting. */
const moverStartMs = 3_000;
const resumed: Trouble = { found: "another command has ended the drain", next: "run  baton drain  again" };

/** A step that fails returns why, and leaves it to the caller to {@link Handover.undo} the earlier ones. */
export class Handover implements Disposable {
  readonly file: HandoverFile;
  readonly mover: Mover;
  readonly checks: HandoverHost["checks"];
  readonly servers: HandoverHost["servers"];
  readonly clock: Clock;
  readonly #host: HandoverHost;
  readonly #kernelReader: HandoverHost["kernel"];
  readonly #holds: HoldFile;
  readonly #drainRequests: DrainRequestFile;
  readonly #addresses: readonly FloatingAddress[];
  readonly #context: HandoverContext;
  readonly #atShutdown: boolean;
  readonly #outlastsBoot: boolean;
  readonly #settings: HandoverSettings;
  #inquiry: (Inquiry & Disposable) | undefined;
  /** The id of this command's drain request. */
  #ticket: number | undefined;
  /** The services that a peer has promised to bind when it has the address. */
  #late: readonly Service[] = [];
  #advertised: readonly Advertised[] = [];

  constructor(
    settings: HandoverSettings,
    context: HandoverContext,
    host: HandoverHost = openHandoverHost(settings, context),
  ) {
    this.#host = host;
    this.#kernelReader = host.kernel;
    this.#holds = new HoldFile(settings);
    this.file = new HandoverFile(settings);
    this.mover = host.mover;
    this.#atShutdown = settings.atShutdown === true;
    this.#outlastsBoot = settings.outlastsBoot === true;
    this.#drainRequests = new DrainRequestFile(settings);
    this.#addresses = settings.served;
    this.#context = context;
    this.clock = context.clock;
    this.servers = host.servers;
    this.#settings = settings;
    this.checks = host.checks;
  }

  /** A later command has repeated the drain, so its options count. A shutdown keeps its own. */
  get isSuperseded(): boolean {
    const { phase, ticket } = this.#drainRequests.read() ?? {};
    return !this.#atShutdown && this.#ticket !== undefined && phase === "leaving" && ticket !== this.#ticket;
  }

  get isAtShutdown(): boolean {
    return this.#atShutdown;
  }

  has(address: IpAddress): boolean {
    return this.#kernelReader.holds(address);
  }

  /** The addresses that this host held before its last drain, and those that {@link undo} has claimed. */
  given(): FloatingAddress[] {
    const given = this.#drainRequests.read()?.held ?? [];
    return this.#addresses.filter(({ address }) => given.includes(address));
  }

  clients(): ClientEvidence[] {
    return this.#host.clients();
  }

  /** Returns when the agent has counted enough new connections for a comparison with the peer, or after `limitMs`. */
  async untilBaseline(limitMs: number, onWait: () => void): Promise<void> {
    const { clock, signal } = this.#context;
    const endMs = clock.monotonicMs() + limitMs;
    for (let polls = 0; clock.monotonicMs() < endMs && this.#host.lacksBaseline(); polls++) {
      if (polls === 0) onWait();
      await clock.sleep(pollMs, signal);
    }
  }

  moverFault(): Promise<Fault | undefined> {
    return this.#host.moverFault();
  }

  /**
   * The addresses that this host has, unless clients send to a peer that has them too. An address that the mover removes counts
   * until it has left.
   */
  held(): FloatingAddress[] {
    const found = this.#kernelReader.bypassed(this.#addresses, "sure");
    const bypassed =
      found.length === 0 || this.mover.overlapMs() > 0
        ? []
        : found.filter(({ address }) => !this.mover.addresses().includes(address));
    return this.#addresses.filter((entry) => this.#kernelReader.holds(entry.address) && !bypassed.includes(entry));
  }

  holdersOf({ address, peers }: FloatingAddress): IpAddress[] {
    return peers.filter((peer) => this.#kernelReader.ofPeer("holding", peer)?.has(address));
  }

  /** Returns the clients that {@link announce} could not find in the kernel's tables. */
  watchPorts(): Promise<FlowKey[]> {
    return this.#host.watchPorts(this.#atShutdown ? [] : this.held());
  }

  /** Tells the peers that this host wants to drain. */
  announce(warn: (text: string) => void, watched: readonly FlowKey[] = []): void {
    const held = this.held();
    const asked = new Set(peersOf(this.#addresses).flatMap((peer) => sharedWith(peer, this.#addresses).slice(0, 1)));
    const services = [
      ...Array.from(asked, (address): Service => ({ address, protocol: "tcp", port: prioritiesPort })),
      ...this.#host.services(held, watched),
    ];
    if (services.length > servicesMax)
      warn(
        `baton asks the peers about only ${servicesMax - asked.size} of this host's ${services.length - asked.size} ports`,
      );
    this.servers.note(services.slice(asked.size));
    if (this.#settings.dryRun) {
      this.#inquiry = new InquiryFile(this.#settings).ask({ services: services.slice(0, servicesMax) });
      return;
    }
    this.file.update({ atShutdown: this.#atShutdown });
    this.#ticket = this.#drainRequests.announce({
      held: held.map(({ address }) => address),
      services: services.slice(0, servicesMax),
    }).ticket;
  }

  /** Returns why this host must not give up its addresses. */
  async untilReady(warn: (text: string) => void): Promise<Trouble | undefined> {
    using inspection = this.mover.inspect(this.#addresses.map(({ address }) => address));
    const trouble = (await this.#untilPeersAreReady(warn)) ?? (await inspection?.finish(this.#context));
    this.#advertised = inspection?.advertised ?? [];
    return trouble;
  }

  /** Call it after {@link untilReady}. Returns why no peer's mover would take over. */
  async untilPeersMoverRuns(): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    for (const endMs = clock.monotonicMs() + moverStartMs; ; await clock.sleep(pollMs, signal)) {
      const fault = this.#host.peersMoverFault();
      if (fault === undefined || clock.monotonicMs() >= endMs) return fault;
    }
  }

  async #untilPeersAreReady(warn: (text: string) => void): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    const beganMs = clock.monotonicMs();
    let inUse: Service[] | undefined;
    // The drain at shutdown has checked the peers before its announcement.
    let wasHealthy = this.#atShutdown;
    for (;;) {
      const asked = this.#inquiry ?? this.#drainRequests.read();
      if (asked === undefined || ("phase" in asked && asked.phase !== "leaving")) return resumed;
      const answers = this.#host.readiness(asked);
      const readiness = this.#inquiry ? asIfPrepared(answers, clock.monotonicMs() - beganMs) : answers;
      // A shutdown moves the addresses anyway, so one missing port is no reason to break the connections of the others.
      const lacksTooMuch = (peer: PeerReadiness): boolean => {
        if (!this.#atShutdown) return true;
        inUse ??= this.#host.withConnections(asked.services);
        return inUse.length > 0 && lacksAll(readiness, peer, inUse);
      };
      wasHealthy ||= hasHealthyPeers(readiness);
      const objection = objectionTo(readiness, lacksTooMuch, wasHealthy);
      this.#late = [...new Set(readiness.peers.flatMap(({ late }) => late))];
      if (objection === undefined) for (const text of warningsOf(readiness)) warn(text);
      if (objection === undefined || clock.monotonicMs() - beganMs >= objection.patienceMs) return objection;
      await clock.sleep(pollMs, signal);
    }
  }

  /** Call it after {@link untilReady}. Returns what remains to be watched. */
  findQuietClients(): UdpWatch {
    return this.#host.quietClients(this.held());
  }

  /** Lets the rules note UDP flows for this time, or until the addresses have left. Returns why the drain has ended meanwhile. */
  async watchUdp(waitMs: number): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    for (const endMs = clock.monotonicMs() + waitMs; ; await clock.sleep(pollMs, signal)) {
      if (this.#drainRequests.read()?.phase !== "leaving") return resumed;
      if (clock.monotonicMs() >= endMs || this.held().length === 0) return undefined;
    }
  }

  /** Returns when peers hold all addresses. @throws Error if the mover fails */
  async giveUp(warn: (text: string) => void): Promise<Trouble | undefined> {
    const servers = await this.servers.toRecord();
    let unproven = this.#needingProof(warn);
    const floors = this.#floors(warn);
    this.#drainRequests.endQuestions(this.#late);
    const outlastsBoot = this.#outlastsBoot || this.file.read()?.outlastsBoot === true;
    this.file.update({
      mover: this.mover.kind,
      ...(this.#host.runsVrrp() && { ranVrrp: true }),
      floors,
      outlastsBoot,
      ...servers,
    });
    if (outlastsBoot || this.mover.kind === "commands") this.#drainRequests.keepAcrossBoots();
    await this.mover.drain(this.#context.signal, this.#host.floorsInForce(this.file.read()));
    return await this.#untilNone(
      () => {
        unproven = unproven.filter(
          ({ address, peers }) => !peers.some((peer) => this.#kernelReader.ofPeer("serving", peer)?.has(address)),
        );
        return this.held()[0] ?? this.#withoutHolder() ?? unproven[0];
      },
      () => this.mover.takeoverMs(),
      (address) =>
        unproven.some((entry) => entry.address === address)
          ? {
              found: `no client's packet for ${address} has arrived at a peer`,
              next: `check that the peer announces the address to its router; ${this.mover.remedy}`,
            }
          : { found: `no peer has taken ${address} over`, next: this.mover.remedy },
    );
  }

  /** Returns when the new holders listen at the ports that their servers bind late, or why one does not. */
  async confirm(warn: (text: string) => void): Promise<Trouble | undefined> {
    if (this.#late.length === 0) return undefined;
    const { clock, signal } = this.#context;
    const isAnswered = (peer: IpAddress, service: Service, listens: boolean): boolean =>
      this.#kernelReader.numbersOfPeer("answers", peer).includes(answerOf(service, listens));
    let open = this.#addresses.flatMap((entry) =>
      this.holdersOf(entry).map((peer) => ({
        peer,
        address: entry.address,
        missing: this.#late.filter(({ address }) => address === entry.address),
      })),
    );
    const keep = (isOpen: (peer: IpAddress, service: Service) => boolean): typeof open =>
      open
        .map((one) => ({ ...one, missing: one.missing.filter((service) => isOpen(one.peer, service)) }))
        .filter(({ missing }) => missing.length > 0);
    for (const endMs = clock.monotonicMs() + bindMs; ; await clock.sleep(pollMs, signal)) {
      open = keep((peer, service) => !isAnswered(peer, service, true));
      if (open.length === 0 || clock.monotonicMs() >= endMs) break;
    }
    const [lacking] = keep((peer, service) => isAnswered(peer, service, false));
    this.#drainRequests.endQuestions();
    // A shutdown moves the addresses anyway.
    if (lacking !== undefined && !this.#atShutdown) return unboundTrouble(lacking);
    for (const one of open) warn(lacking === undefined ? unconfirmedText(one) : unboundTrouble(one).found);
    return undefined;
  }

  /** Returns at once while the peers keep the addresses. */
  async check(): Promise<Trouble | undefined> {
    // A peer whose agent has ended does not report that it holds an address. A mover that falls back would return an address without
    // a holder to this host, so the reports are not needed then.
    const trouble = await this.#untilNone(
      () => this.held()[0] ?? (this.mover.fallsBack ? undefined : this.#withoutHolder()),
      () => doubtMs,
      (address) => ({ found: `no peer holds ${address} any more`, next: "check the peers: baton floating" }),
    );
    if (trouble !== undefined && trouble === this.mover.failure())
      await this.#context.clock.sleep(failoverMs, this.#context.signal);
    return trouble;
  }

  /**
   * Lets this host hold its addresses again. Repeating the call is harmless.
   * @param claimed addresses that shall come here too, although this drain has not moved them
   * @throws Error if the mover fails; the host then still counts as drained
   */
  async undo(claimed: readonly string[] = []): Promise<void> {
    await this.#endOverlap();
    const record = this.file.read();
    // The agent would restore keepalived's rules while the file names that mover.
    if (record?.mover === "keepalived") this.file.update({ mover: undefined });
    else if (record?.mover !== undefined) await this.mover.resume();
    this.#host.removeVrrpRules();
    this.#drainRequests.withdraw(this.#addresses.flatMap(({ address }) => (claimed.includes(address) ? address : [])));
    this.file.remove();
  }

  /** Keeps these instances' addresses here although the mover prefers a peer. Earlier holds of other instances stay. */
  hold(holds: readonly PriorityHold[]): void {
    const byInstance = new Map(
      [...this.#holds.read(), ...holds].map((hold) => [`${hold.routerId} ${hold.advertised}`, hold]),
    );
    this.#setHolds([...byInstance.values()]);
  }

  /** Returns to the mover's ordinary election. Call it when the peers have served the clients. */
  release(): void {
    if (this.#holds.read().length > 0) this.#setHolds([]);
  }

  /** The agent restores the rules from the file, so the file changes first. */
  #setHolds(holds: readonly PriorityHold[]): void {
    this.#holds.write(holds);
    this.mover.hold(holds);
  }

  [Symbol.dispose](): void {
    this.#inquiry?.[Symbol.dispose]();
    this.#host[Symbol.dispose]();
  }

  /**
   * Waits while both this host and a peer have the addresses. The neighbours already send to the peer. If the peer has died, this
   * host's mover has never given the addresses up and does not announce them, so this method does.
   */
  async #endOverlap(): Promise<void> {
    const waitMs = this.mover.overlapMs();
    if (waitMs > 0) await this.#context.clock.sleep(waitMs, new AbortController().signal);
    if (waitMs === 0 || this.mover.overlapMs() === 0) return;
    await this.#host.announce(this.held().map(({ address }) => address));
  }

  /**
   * Returns the lowest priorities at which peers may take over. There are none at shutdown: the addresses move anyway, so a failed
   * check is no reason to break their connections.
   */
  #floors(warn: (text: string) => void): readonly PriorityFloor[] {
    if (this.#atShutdown || this.#settings.ignoreChecks) return [];
    const answers = new Map(
      peersOf(this.#addresses).map((peer) => [peer, new Set(this.#kernelReader.numbersOfPeer("answers", peer))]),
    );
    const { floors, unknown } = floorsOf(
      this.mover.instances(),
      ({ advertised }) => {
        const entry = this.#addresses.find(({ address }) => advertised.includes(address)) ?? this.#addresses[0];
        return entry?.peers.flatMap((peer) => answers.get(peer) ?? []) ?? [];
      },
      withoutHolds(this.#advertised, this.#holds.read()),
    );
    if (unknown.length > 0)
      warn(
        `baton can't tell whether the checks of ${unknown.join(", ")} succeed at a peer, whose agent is older, does not run or can't read keepalived's configuration`,
      );
    return floors;
  }

  /**
   * Returns the addresses for which the drain waits until a client's packet arrives at a peer. A peer that has an address already
   * may not announce it, and only such a packet shows that it does.
   */
  #needingProof(warn: (text: string) => void): FloatingAddress[] {
    const shared = this.mover.fallsBack ? [] : this.held().filter((entry) => this.holdersOf(entry).length > 0);
    // Version 0.3.0 does not report clients' packets.
    const provable = shared.filter(
      ({ address, peers }) =>
        this.#kernelReader.addressesIn(familyOf(address), "addressed")?.has(address) &&
        peers.some((peer) => this.#kernelReader.ofPeer("extended", peer)?.has(address)),
    );
    for (const { address } of shared.filter((entry) => !provable.includes(entry)))
      warn(`baton sees no client's packet for ${address}, so it can't check that a peer announces the address`);
    return provable;
  }

  /** Returns an address that this host has given up, and that no peer reports to hold. */
  #withoutHolder(): FloatingAddress | undefined {
    return this.given().find((entry) => this.holdersOf(entry).length === 0);
  }

  async #untilNone(
    find: () => FloatingAddress | undefined,
    limitMs: () => number,
    troubleOf: (address: IpAddress) => Trouble,
  ): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    const beganMs = clock.monotonicMs();
    while (this.#drainRequests.read()?.phase === "leaving") {
      const failure = this.mover.failure();
      if (failure !== undefined && this.servers.stoppedPorts().length === 0) return failure;
      const found = find();
      if (found === undefined) return undefined;
      if (clock.monotonicMs() - beganMs >= limitMs()) return troubleOf(found.address);
      await clock.sleep(pollMs, signal);
    }
    return resumed;
  }
}
