/**
 * Decides which addresses are in a planned drain. One begins with a host's drain request. It lasts through the address's return, until no
 * host has followed connections and the clients have been judged.
 * Outside it, an address with `keep: planned` *rests*: no rule applies to its clients.
 */

import { uptime } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { type FloatingAddress, peersOf } from "../../host/dataplane/floating/layout.ts";
import type { PeerSet } from "../../host/dataplane/floating/sets.ts";
import { countReceivedDatagrams } from "../../host/kernel/datagram-count.ts";
import { removeBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import type { Clock } from "../../runtime/clock.ts";
import { addressField } from "../../runtime/config-fields.ts";
import type { Logger } from "../../runtime/log.ts";
import { entryOf } from "../draining.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { type LastRest, lastRestSchema, RestWatch } from "../quiet-clients/last-rest.ts";
import type { Roles } from "../roles.ts";
import { ageMsOf, type DrainRequest, DrainRequestFile, type Service } from "./drain-request.ts";
import { InquiryFile, type Questions } from "./inquiry.ts";
import { readRecord } from "./record.ts";
import { isPlannedReturn, nextReturnState, type ReturnState } from "./returns.ts";

type Directory = { readonly stateDirectory: string };
type Kernel = Pick<FloatingKernelReader, "ofPeer" | "addressesIn">;
type OwnRoles = Pick<Roles, "of" | "isDraining">;

/** How long a resumed host waits for its addresses. An address does not come back if its mover does not preempt. */
const returnMs = 600_000;
/**
 * A planned drain lasts this many updates after a host last needed it, so that another host has time to report its own need. The
 * limit counts updates and not time, because a pause of the agent must not end the drain.
 */
const lingerUpdates = 10;
/** New rules need this time to test the path and to learn the UDP flows. */
const learningMs = 1_000;
/**
 * A peer that has resumed preempts within this time. A later move may be a failover, and must not leave clients
 * at a hung server.
 */
const preemptionMs = 8_000;
const askingMs = 60_000;

const stateSchema = z.object({
  planned: z.array(addressField),
  /** The id of the last drain request whose addresses have come back. */
  returned: z.int().optional(),
  /** All addresses rest. baton-agent-gate.service reads this. */
  isResting: z.boolean(),
  /** Only during a planned drain. */
  lastRest: lastRestSchema.optional(),
});

export const plansFile = ({ stateDirectory }: Directory): string => join(stateDirectory, "floating-plans.json");

export function readLastRest(directory: Directory): LastRest | undefined {
  return readRecord(plansFile(directory), stateSchema)?.lastRest;
}

export class Plans {
  readonly #file: string;
  readonly #drainRequests: DrainRequestFile;
  readonly #inquiries: InquiryFile;
  readonly #kernel: Kernel;
  readonly #clock: Clock;
  readonly #preempts: () => boolean;
  readonly #log: Pick<Logger, "info" | "error">;
  readonly #rest = new RestWatch(countReceivedDatagrams);
  /** For each address in a planned drain, the updates since it was last needed. */
  #ages: ReadonlyMap<IpAddress, number>;
  #ownNeeds: ReadonlySet<IpAddress> = new Set();
  #returns: ReadonlyMap<IpAddress, ReturnState> = new Map();
  #addresses: readonly FloatingAddress[] = [];
  #resting: readonly IpAddress[] = [];
  #drainRequest: DrainRequest | undefined;
  #returned: number | undefined;
  #requestedMs = 0;
  /** When a peer last wanted to drain. */
  #peerLeftMs = 0;
  /** Read once for each return. */
  #isPreempting: boolean | undefined;
  #begunMs: number;
  #saved: string | undefined;

  /** @param preempts whether the mover returns an address at once to a host that has resumed */
  constructor(
    directory: Directory,
    kernel: Kernel,
    log: Pick<Logger, "info" | "error">,
    clock: Clock,
    preempts: () => boolean = () => true,
  ) {
    this.#preempts = preempts;
    this.#begunMs = clock.monotonicMs();
    this.#clock = clock;
    this.#file = plansFile(directory);
    this.#drainRequests = new DrainRequestFile(directory);
    this.#inquiries = new InquiryFile(directory);
    this.#kernel = kernel;
    this.#log = log;
    const saved = readRecord(this.#file, stateSchema);
    this.#ages = new Map(saved?.planned.map((address) => [address, 0]));
    this.#returned = saved?.returned;
  }

  get resting(): readonly IpAddress[] {
    return this.#resting;
  }

  /** Whether any address is in a planned drain. */
  get isActive(): boolean {
    return this.#ages.size > 0;
  }

  /** The id of this host's drain request. Undefined unless this host wants to drain. */
  get ticket(): number | undefined {
    return this.#drainRequest?.phase === "leaving" ? this.#drainRequest.ticket : undefined;
  }

  get hookOrder(): string | undefined {
    return this.#drainRequest?.phase === "leaving" ? this.#drainRequest.hookOrder : undefined;
  }

  /** What to ask the peers about. */
  get services(): readonly Service[] {
    return this.#clock.monotonicMs() - this.#requestedMs < askingMs ? (this.#drainRequest?.services ?? []) : [];
  }

  /** {@link services}, and the questions of a dry run or a check. */
  questions(): Questions {
    const { services = [], checks = [], offers = [] } = this.#inquiries.read() ?? {};
    return { services: [...this.services, ...services], checks, offers };
  }

  has(address: IpAddress): boolean {
    return this.#ages.has(address);
  }

  /** This host needs its peers to stay prepared. It never repeats a peer's need, or two hosts would keep each other prepared. */
  needs(address: IpAddress): boolean {
    return this.#ownNeeds.has(address);
  }

  /** An operator has asked for the address to leave this host: with a drain here, or by resuming a peer. */
  isPlanned(address: IpAddress): boolean {
    if (this.ticket !== undefined) return true;
    if (!isPlannedReturn(this.#returns.get(address))) return false;
    this.#isPreempting ??= this.#preempts();
    return this.#isPreempting;
  }

  isPrepared(address: IpAddress): boolean {
    return this.has(address) && this.#clock.monotonicMs() - this.#begunMs >= learningMs;
  }

  /**
   * Call it twice a second. Returns whether a planned drain has begun or ended.
   * @param pending the addresses whose clients are still being judged. Their evidence ends with the planned drain.
   */
  update(addresses: readonly FloatingAddress[], roles: OwnRoles, pending: ReadonlySet<IpAddress>): boolean {
    const before = this.#ages;
    const isRequested = this.#readDrainRequest(addresses, roles);
    const planning = new Map(peersOf(addresses).map((peer) => [peer, this.#kernel.ofPeer("plans", peer)]));
    const ages = new Map<IpAddress, number>();
    const ownNeeds = new Set<IpAddress>();
    // Servers may reply through another floating address than the one that their clients use, so the addresses rest together.
    const hasConnections = addresses.some(({ address }) => this.has(address) && roles.isDraining(address));
    for (const entry of addresses) {
      const { address, peers } = entry;
      const age = this.#hasNewKeep(entry) ? 0 : before.get(address);
      const isIn = (peer: IpAddress, ...kinds: PeerSet[]): boolean =>
        kinds.some((kind) => this.#kernel.ofPeer(kind, peer)?.has(address));
      const isNeededBy = (peer: IpAddress): boolean =>
        (planning.get(peer)?.has(address) === true && isIn(peer, "leaves", "answering", "pausing")) ||
        (age !== undefined && isIn(peer, "survived"));
      const isUnfinished = (): boolean =>
        hasConnections || roles.isDraining(address) || pending.has(address) || this.#isShared(entry);
      if (isRequested || (age !== undefined && isUnfinished())) ownNeeds.add(address);
      if (ownNeeds.has(address) || peers.some(isNeededBy)) ages.set(address, 0);
      else if (age !== undefined && age < lingerUpdates) ages.set(address, age + 1);
    }
    this.#ages = ages;
    this.#ownNeeds = ownNeeds;
    this.#addresses = addresses;
    this.#resting = addresses.flatMap(({ address, keep }) => (keep === "planned" && !this.has(address) ? address : []));
    this.#followReturns(roles);
    this.#save();
    const changed = addresses.filter(({ address }) => before.has(address) !== this.has(address));
    for (const { address } of changed) {
      if (this.has(address)) this.#begunMs = this.#clock.monotonicMs();
      this.#log.info({ address }, this.has(address) ? "preparing for a planned drain" : "the planned drain has ended");
    }
    return changed.length > 0;
  }

  #followReturns(roles: OwnRoles): void {
    const nowMs = this.#clock.monotonicMs();
    const states = new Map<IpAddress, ReturnState>();
    for (const entry of this.#addresses.filter(({ address }) => this.has(address))) {
      const seen = { peerLeaves: this.#anyPeer("leaves", entry), isDraining: roles.isDraining(entry.address) };
      if (seen.peerLeaves) this.#peerLeftMs = nowMs;
      if (!seen.isDraining && nowMs - this.#peerLeftMs > preemptionMs) continue;
      states.set(entry.address, nextReturnState(this.#returns.get(entry.address), seen));
    }
    this.#returns = states;
    if (states.size === 0) this.#isPreempting = undefined;
  }

  /** Returns whether this host wants to drain, or waits for its addresses. */
  #readDrainRequest(addresses: readonly FloatingAddress[], roles: OwnRoles): boolean {
    const drainRequest = this.#drainRequests.read();
    if (drainRequest?.ticket !== this.#drainRequest?.ticket) this.#requestedMs = this.#clock.monotonicMs();
    this.#drainRequest = drainRequest;
    if (drainRequest?.phase !== "returning") return drainRequest !== undefined;
    if (drainRequest.ticket === this.#returned) return false;
    const isBack = (entry: FloatingAddress): boolean =>
      roles.of(entry.address) === "holder" &&
      (this.#isAddressed(entry) || (this.#anyPeer("released", entry) && !this.#anyPeer("holding", entry)));
    const isLate = ageMsOf(drainRequest) > returnMs;
    if (isLate || addresses.filter(({ address }) => drainRequest.held.includes(address)).every(isBack))
      this.#returned = drainRequest.ticket;
    return !isLate;
  }

  /**
   * Whether the address has just changed to `keep: planned`. baton has followed all its moves until now, so a drain may be under
   * way.
   */
  #hasNewKeep({ address, keep }: FloatingAddress): boolean {
    const before = entryOf(address, this.#addresses);
    return keep === "planned" && before !== undefined && before.keep !== keep;
  }

  /** Clients send to several holders, as with ECMP. No host can tell then which of its connections come through a peer. */
  #isShared(entry: FloatingAddress): boolean {
    return entry.keep === "planned" && this.#isAddressed(entry) && this.#anyPeer("serving", entry);
  }

  #isAddressed({ address }: FloatingAddress): boolean {
    return this.#kernel.addressesIn(familyOf(address), "addressed")?.has(address) === true;
  }

  #anyPeer(kind: PeerSet, { address, peers }: FloatingAddress): boolean {
    return peers.some((peer) => this.#kernel.ofPeer(kind, peer)?.has(address));
  }

  #save(): void {
    const isResting = this.#resting.length > 0 && this.#resting.length === this.#addresses.length;
    const rest = this.#rest.update(this.#resting.length > 0, uptime() * 1_000);
    const lastRest = this.isActive ? rest : undefined;
    const text = JSON.stringify({ planned: [...this.#ages.keys()], returned: this.#returned, isResting, lastRest });
    if (text === this.#saved) return;
    this.#saved = text;
    try {
      if (isResting || this.isActive || this.#drainRequest !== undefined) writeBootFile(this.#file, `${text}\n`);
      else removeBootFile(this.#file);
    } catch (error) {
      this.#log.error({ error }, `could not write ${this.#file}, so a restart of the agent may end a planned drain`);
    }
  }
}
