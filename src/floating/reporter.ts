/** Sends reports and source tests to the peers. The network may refuse a packet, which the missing answer shows. */

import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type FloatingLayout, type Peer, sharedWith } from "../host/dataplane/floating/layout.ts";
import { buildReport, buildSourceTest, type Report } from "../host/dataplane/floating/reports.ts";
import { detourMark, relayedReplyMark } from "../host/dataplane/nft/mark.ts";
import { RawIpSocket } from "../host/kernel/sockets/raw-socket.ts";
import type { Clock } from "../runtime/clock.ts";
import type { BusyPeer } from "./busy-peers.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { AskedTests } from "./planned/asked-tests.ts";
import type { HostAnswers } from "./planned/host-answers.ts";
import type { Plans } from "./planned/plans.ts";
import { type PeerMessage, peerMessagesOf } from "./planned/questions.ts";
import type { DrainPorts } from "./ports/drain-ports.ts";
import { ReportSources } from "./report-sources.ts";
import type { Roles } from "./roles.ts";

/** Reports for each call of {@link Reporter.sendToBusy}. With more busy peers and addresses, these take turns. */
const busyReportsMax = 16;
/** The most messages for each peer in one call of {@link Reporter.sendMessages}. */
const peerMessagesMax = 128;
/**
 * A peer has shown its rules if it has sent or returned a report within this time, which is one and a half times the pause between
 * two reports.
 */
const heardMs = 750;

interface Built {
  readonly text: string;
  readonly packet: Uint8Array;
}

export class Reporter implements Disposable {
  readonly #socket = new RawIpSocket();
  readonly #kernelReader: FloatingKernelReader;
  readonly #plans: Plans;
  readonly #roles: Roles;
  readonly #host: HostAnswers;
  readonly #ports: DrainPorts;
  readonly #tests: AskedTests;
  /** The last reports to each peer. Building one takes longer than sending it, and they rarely change. */
  readonly #built = new WeakMap<Peer, Map<string, Built>>();
  readonly #clock: Clock;
  #sources: ReadonlyMap<IpAddress, ReportSources> = new Map();
  #turn = 0;
  #peerMessages: PeerMessage[] = [];

  constructor(
    kernelReader: FloatingKernelReader,
    roles: Roles,
    plans: Plans,
    clock: Clock,
    tests: AskedTests,
    host: HostAnswers,
    ports: DrainPorts,
  ) {
    this.#ports = ports;
    this.#host = host;
    this.#tests = tests;
    this.#clock = clock;
    this.#plans = plans;
    this.#kernelReader = kernelReader;
    this.#roles = roles;
  }

  /** Each peer also gets one report of full size. */
  send(layout: FloatingLayout, addresses: readonly IpAddress[]): void {
    const wanted = new Set(addresses);
    // A firewall sees only the outer packets of a tunnel.
    const direct = layout.peers.filter(({ tunnel }) => tunnel === undefined);
    this.#sources = new Map(direct.map(({ address }) => [address, this.#sources.get(address) ?? new ReportSources()]));
    for (const peer of layout.peers) {
      this.#chooseSources(layout, peer);
      const shared = sharedWith(peer.address, layout.addresses).filter((address) => wanted.has(address));
      for (const address of shared) this.sendOne(layout, { peer, address });
      for (const address of shared.slice(0, 1)) this.sendOne(layout, { peer, address }, { isFullSize: true });
      const held = shared.filter(
        (address) => this.#roles.of(address) === "holder" && !layout.resting?.includes(address),
      );
      // This mark keeps a packet out of the tunnel.
      for (const address of this.#inDoubt(peer, held))
        this.#socket.send(buildSourceTest(address, peer), peer.address, relayedReplyMark(layout.marks));
    }
  }

  /** Frequent reports let the kernel notice a busy peer's silence before a new flow waits for it. */
  sendToBusy(layout: FloatingLayout, busy: readonly BusyPeer[]): void {
    if (this.#turn >= busy.length) this.#turn = 0;
    for (const each of busy.slice(this.#turn, this.#turn + busyReportsMax)) this.sendOne(layout, each);
    this.#turn += busyReportsMax;
  }

  /** Sends some of the questions and answers to the peers. Returns whether more wait. @param isDue begin again when all are sent */
  sendMessages(layout: FloatingLayout, isDue: boolean): boolean {
    if (isDue && this.#peerMessages.length === 0)
      this.#peerMessages = this.#tests.round((outcomeOf) =>
        peerMessagesOf(this.#kernelReader, layout, this.#plans.questions(), outcomeOf, this.#host, this.#ports),
      );
    for (const { message, ...to } of this.#peerMessages.splice(0, peerMessagesMax * layout.peers.length))
      this.sendOne(layout, to, { message });
    return this.#peerMessages.length > 0;
  }

  sendOne(
    layout: FloatingLayout,
    { peer, address }: BusyPeer,
    more: Pick<Report, "isAnonymous" | "isFullSize" | "message"> = {},
  ): void {
    const roles = this.#roles;
    const plans = this.#plans;
    const rests = layout.resting?.includes(address) === true;
    const role = roles.of(address);
    const flags = {
      extended: !rests,
      confirms: layout.isFollowing && !rests,
      no_udp: role !== "idle" && roles.tally(address)?.udp === 0,
      // This flag is also set for an idle address, because the servers reply through another address than the one that clients use.
      proxies: layout.isTransparent && layout.served.length > 0 && !rests,
      drains: role === "holder" && roles.isDraining(address),
      negotiates: true,
      leaves: plans.ticket !== undefined,
      plans: plans.needs(address),
      prepared: plans.isPrepared(address) && layout.isFollowing && !rests,
      rests,
    };
    const isAnonymous = this.#sources.get(peer.address)?.isAnonymous(address) ?? false;
    const report = this.#build({ address, role, flags, isAnonymous, ticket: plans.ticket, ...more }, peer);
    // At rest no routing rule leads a mark into the tunnel.
    if (peer.tunnel === undefined || rests) this.#socket.send(report, peer.tunnel?.nextHop ?? peer.address);
    else this.#socket.send(report, peer.address, detourMark(layout.marks, peer.index));
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }

  #chooseSources(layout: FloatingLayout, peer: Peer): void {
    const sources = this.#sources.get(peer.address);
    if (sources === undefined) return;
    const shared = sharedWith(peer.address, layout.addresses);
    // A drain must not depend on anonymous packets.
    const known = new Set(shared.filter((address) => this.#roles.left(address) > 0));
    for (const kind of ["answering", "holding", "released", "survived"] as const) {
      if (known.size === shared.length) break;
      const found =
        kind === "survived"
          ? this.#kernelReader.ofPeer(kind, peer.address)
          : this.#kernelReader.recentOfPeer(kind, peer.address, heardMs);
      for (const address of shared) if (found?.has(address)) known.add(address);
    }
    const address = sources.update(shared, known, this.#clock.monotonicMs());
    if (address !== undefined) this.sendOne(layout, { peer, address }, { isAnonymous: false });
  }

  #build(report: Report, peer: Peer): Uint8Array {
    const built = this.#built.get(peer) ?? new Map<string, Built>();
    const key = report.isFullSize ? "full size" : report.address;
    const text = JSON.stringify(report);
    const last = built.get(key);
    if (last?.text === text) return last.packet;
    const packet = buildReport(report, peer);
    this.#built.set(peer, built.set(key, { text, packet }));
    return packet;
  }

  /**
   * The addresses for which the roles don't tell whether the routers take this host's replies. The peer holds them too, or it
   * has handed on flows and reports no role.
   */
  #inDoubt({ address: peer, returnPath }: Peer, held: readonly IpAddress[]): IpAddress[] {
    if (returnPath !== "channel" || held.length === 0) return [];
    const holding = this.#kernelReader.ofPeer("holding", peer);
    const detoured = this.#kernelReader.addressesIn(familyOf(peer), "detoured");
    const released = detoured?.size ? this.#kernelReader.ofPeer("released", peer) : undefined;
    return held.filter((address) => holding?.has(address) || (detoured?.has(address) && !released?.has(address)));
  }
}
