/** The steps in which this host hands its floating addresses to its peers, and takes them back. */

import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { announcements } from "../../host/dataplane/packets/announcement.ts";
import { listDevices } from "../../host/kernel/devices/device.ts";
import { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import { Census } from "../census.ts";
import { commandMover, type MoverCommands } from "../movers/commands.ts";
import { keepalived } from "../movers/keepalived.ts";
import type { Mover } from "../movers/mover.ts";
import type { Trouble } from "../peer-paths.ts";
import { type PeerReadiness, readReadiness } from "../planned/readiness.ts";
import { WishFile } from "../planned/wish.ts";
import { HandoverFile } from "./record.ts";
import { servicesInUse } from "./services.ts";
import { hasHealthyPeers, lacksAll, objectionTo, warningsOf } from "./verdict.ts";

export interface HandoverSettings {
  readonly stateDirectory: string;
  readonly served: readonly FloatingAddress[];
  readonly mover?: MoverCommands | undefined;
  readonly atShutdown?: boolean | undefined;
}

export const moverOf = ({ mover, stateDirectory }: HandoverSettings): Mover =>
  mover === undefined ? keepalived : commandMover(mover, stateDirectory);

interface Context {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const pollMs = 100;
/** After a firewall has removed baton's rules, the peers' reports are missing for a moment. */
const doubtMs = 1_500;
const resumed: Trouble = { found: "another command has ended the drain", next: "run  baton floating drain  again" };

/** A step that fails returns why, and leaves it to the caller to {@link Handover.undo} the earlier ones. */
export class Handover implements Disposable {
  readonly file: HandoverFile;
  readonly mover: Mover;
  readonly #census = new Census();
  readonly #wishes: WishFile;
  readonly #addresses: readonly FloatingAddress[];
  readonly #context: Context;
  readonly #atShutdown: boolean;

  constructor(settings: HandoverSettings, context: Context) {
    this.file = new HandoverFile(settings);
    this.mover = moverOf(settings);
    this.#atShutdown = settings.atShutdown === true;
    this.#wishes = new WishFile(settings);
    this.#addresses = settings.served;
    this.#context = context;
  }

  /** The addresses that this host has, unless clients send to a peer that has them too. */
  held(): FloatingAddress[] {
    const found = this.#census.bypassed(this.#addresses, "sure");
    const bypassed = found.length === 0 || this.mover.overlapMs() > 0 ? [] : found;
    return this.#addresses.filter((entry) => this.#census.holds(entry.address) && !bypassed.includes(entry));
  }

  holdersOf({ address, peers }: FloatingAddress): IpAddress[] {
    return peers.filter((peer) => this.#census.ofPeer("holding", peer)?.has(address));
  }

  /** Tells the peers that this host wants to drain. */
  announce(): void {
    const held = this.held();
    this.file.update({ atShutdown: this.#atShutdown });
    this.#wishes.announce({ held: held.map(({ address }) => address), services: servicesInUse(this.#census, held) });
  }

  async untilReady(warn: (text: string) => void): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    const [beganMs, atShutdown] = [clock.monotonicMs(), this.file.read()?.atShutdown];
    // The drain at shutdown has checked the peers before its announcement.
    let wasHealthy = atShutdown === true;
    for (;;) {
      const wish = this.#wishes.read();
      if (wish?.phase !== "leaving") return resumed;
      const readiness = readReadiness(this.#census, this.#addresses, wish);
      // A shutdown moves the addresses anyway, so one missing port is no reason to break the connections of the others.
      const lacksTooMuch = (peer: PeerReadiness): boolean => !atShutdown || lacksAll(readiness, peer, wish.services);
      wasHealthy ||= hasHealthyPeers(readiness);
      const objection = objectionTo(readiness, lacksTooMuch, wasHealthy);
      if (objection === undefined) for (const text of warningsOf(readiness)) warn(text);
      if (objection === undefined || clock.monotonicMs() - beganMs >= objection.patienceMs) return objection;
      await clock.sleep(pollMs, signal);
    }
  }

  /** Returns when peers hold all addresses. @throws Error if the mover fails */
  async giveUp(warn: (text: string) => void): Promise<Trouble | undefined> {
    let unproven = this.#needingProof(warn);
    this.file.update({ mover: this.mover.kind });
    if (this.mover.kind === "commands") this.#wishes.keepAcrossBoots();
    await this.mover.drain(this.#context.signal);
    return await this.#untilNone(
      () => {
        unproven = unproven.filter(
          ({ address, peers }) => !peers.some((peer) => this.#census.ofPeer("serving", peer)?.has(address)),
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

  /** Returns at once while the peers keep the addresses. */
  check(): Promise<Trouble | undefined> {
    // A peer whose agent has ended does not report that it holds an address. A mover that falls back knows better.
    return this.#untilNone(
      () => this.held()[0] ?? (this.mover.fallsBack ? undefined : this.#withoutHolder()),
      () => doubtMs,
      (address) => ({ found: `no peer holds ${address} any more`, next: "check the peers: baton floating" }),
    );
  }

  /** It may be repeated. @throws Error if the mover fails; the host then still counts as drained */
  async undo(): Promise<void> {
    await this.#endOverlap();
    const record = this.file.read();
    // The agent would restore keepalived's rules while the file names that mover.
    if (record?.mover === "keepalived") this.file.update({ mover: undefined });
    else if (record?.mover !== undefined) await this.mover.resume();
    await keepalived.resume();
    this.#wishes.withdraw();
    this.file.remove();
  }

  [Symbol.dispose](): void {
    this.#census[Symbol.dispose]();
  }

  /** The neighbours have learnt the peer. If it has died, the mover has never left the addresses, and does not announce them. */
  async #endOverlap(): Promise<void> {
    const waitMs = this.mover.overlapMs();
    if (waitMs > 0) await this.#context.clock.sleep(waitMs, new AbortController().signal);
    if (waitMs === 0 || this.mover.overlapMs() === 0) return;
    using socket = new FrameSocket();
    const held = this.held().map(({ address }) => address);
    for (const { index, linkAddress, addresses } of listDevices(this.#census.routes)) {
      const own = addresses.filter(({ address }) => linkAddress !== "" && held.includes(address));
      for (const frame of own.flatMap(({ address }) => announcements(address, linkAddress))) socket.send(frame, index);
    }
  }

  /** A peer that has an address already may not announce it. Only clients' packets that arrive there show that it does. */
  #needingProof(warn: (text: string) => void): FloatingAddress[] {
    const shared = this.mover.fallsBack ? [] : this.held().filter((entry) => this.holdersOf(entry).length > 0);
    // Version 0.3.0 does not report clients' packets.
    const provable = shared.filter(
      ({ address, peers }) =>
        this.#census.addressesIn(familyOf(address), "addressed")?.has(address) &&
        peers.some((peer) => this.#census.ofPeer("extended", peer)?.has(address)),
    );
    for (const { address } of shared.filter((entry) => !provable.includes(entry)))
      warn(`baton sees no client's packet for ${address}, so it can't check that a peer announces the address`);
    return provable;
  }

  /** Of the addresses that this host has given up. */
  #withoutHolder(): FloatingAddress | undefined {
    const given = this.#wishes.read()?.held ?? [];
    return this.#addresses.find((entry) => given.includes(entry.address) && this.holdersOf(entry).length === 0);
  }

  async #untilNone(
    find: () => FloatingAddress | undefined,
    limitMs: () => number,
    troubleOf: (address: IpAddress) => Trouble,
  ): Promise<Trouble | undefined> {
    const { clock, signal } = this.#context;
    const beganMs = clock.monotonicMs();
    while (this.#wishes.read()?.phase === "leaving") {
      const found = find();
      if (found === undefined) return undefined;
      if (clock.monotonicMs() - beganMs >= limitMs()) return troubleOf(found.address);
      await clock.sleep(pollMs, signal);
    }
    return resumed;
  }
}
