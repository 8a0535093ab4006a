/** Watches the clients of the addresses in a planned drain, and tells the peers and the commands what it finds. */

import type { PastConnections } from "../../core/clients/baseline.ts";
import { isFailing, isPending, outcomeOf, pendingMaxMs } from "../../core/clients/judgement.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { listenersMax, type Port, sortedPorts } from "../../core/flow/port.ts";
import { everyPort } from "../../core/serving/server-ports.ts";
import { AttemptReading } from "../../host/connections/attempt-reading.ts";
import { type HostListener, listensAt, listListeners, sorterOf } from "../../host/connections/listeners.ts";
import { listPastConnections } from "../../host/connections/past-connections.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import {
  type FloatingAddress,
  type FloatingLayout,
  floatingTable,
  type Peer,
  sharedWith,
} from "../../host/dataplane/floating/layout.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Plans } from "../planned/plans.ts";
import type { PeerMessage } from "../planned/questions.ts";
import type { Roles } from "../roles.ts";
import { AddressClients, type Conclusion } from "./address-clients.ts";
import type { EvidenceEntry, EvidenceFile } from "./evidence-file.ts";
import { MessagePace, summaryOf } from "./message-pace.ts";
import { type Message, messageIn } from "./messages.ts";

interface Parts {
  readonly kernelReader: FloatingKernelReader;
  readonly roles: Pick<Roles, "of" | "isDraining" | "hasSettled">;
  readonly plans: Pick<Plans, "has" | "ticket">;
  readonly file: EvidenceFile;
  readonly clock: Pick<Clock, "monotonicMs">;
}

/** A host may stay drained for days. The rules go this long after the last request, move, old connection or failing client. */
const watchMs = 60_000;
/** The pause between two looks soon after a move, and otherwise. */
const pausesMs = { brisk: 90, calm: 500 } as const;
/** A pause is at least this many times as long as the last look took, within the calm pause. */
const pausePerWork = 10;
const listenersMs = 2_000;

export class ClientWatch implements Disposable {
  readonly #parts: Parts;
  readonly #pace = new MessagePace();
  #clients: ReadonlyMap<IpAddress, AddressClients> = new Map();
  #messages: ReadonlyMap<IpAddress, Message> = new Map();
  /** For each address, the device that had it when this host was last its holder. */
  readonly #heldAt = new Map<IpAddress, string>();
  #devices: readonly NetworkDevice[] = [];
  #listeners: readonly HostListener[] = [];
  #ports: readonly Port[] = [];
  #pending: ReadonlySet<IpAddress> = new Set();
  #situation: readonly unknown[] = [];
  #changedMs = 0;
  #neededMs = 0;
  #listedMs = -Infinity;
  #dueMs = 0;
  #leavingPeers = "";
  /** The rules have been removed. */
  #isPaused = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** The ports whose new connections the rules must note. A port stays when its server stops. The array is replaced at each change. */
  get ports(): readonly Port[] {
    return this.#ports;
  }

  /** The addresses whose last move has no outcome yet. */
  get pending(): ReadonlySet<IpAddress> {
    return this.#parts.clock.monotonicMs() - this.#changedMs < pendingMaxMs ? this.#pending : new Set();
  }

  /** Call it at each tick. `isBusy`: the hosts pass packets of old connections. Returns what to send to the peers now. */
  tick(layout: FloatingLayout, isBusy: boolean): PeerMessage[] {
    const { plans, clock, file } = this.#parts;
    const planned = layout.addresses.filter(({ address }) => plans.has(address));
    if (planned.length === 0 && this.#clients.size === 0) return [];
    const nowMs = clock.monotonicMs();
    if (!this.#noteChanges(planned, layout.peers, nowMs) && nowMs < this.#dueMs) return [];
    this.#dueMs = nowMs + pausesMs.calm;
    if (isBusy) this.#neededMs = nowMs;
    if (planned.length === 0 || nowMs - this.#neededMs > watchMs) {
      if (this.#ports.length > 0) this.#ports = [];
      this.#isPaused = true;
      file.write(undefined);
      return [];
    }
    if (this.#isPaused) for (const clients of this.#clients.values()) clients.restartCounts(nowMs);
    this.#isPaused = false;
    if (nowMs - this.#listedMs >= listenersMs) this.#listPorts(planned, nowMs);
    const conclusions = this.#conclude(planned, layout.peers);
    const entries = planned.map((entry) => this.#entryOf(entry, layout.peers, conclusions.get(entry.address)));
    file.write({ entries });
    this.#pending = new Set(
      entries.flatMap(({ address, judgement }) => (judgement && isPending(judgement) ? address : [])),
    );
    if (entries.some(({ judgement }) => judgement && isFailing(outcomeOf(judgement).outcome))) this.#neededMs = nowMs;
    const briskMs = Math.max(pausesMs.brisk, pausePerWork * (clock.monotonicMs() - nowMs));
    const mayBePending = nowMs - this.#changedMs < pendingMaxMs;
    const summary = summaryOf([...conclusions.values()], mayBePending);
    if (mayBePending && summary === undefined) this.#dueMs = nowMs + Math.min(briskMs, pausesMs.calm);
    return layout.peers.flatMap((peer) => {
      const shared = sharedWith(peer.address, planned);
      const [address] = shared;
      if (address === undefined) return [];
      const message = Object.fromEntries(shared.map((each) => [each, conclusions.get(each)?.news ?? {}]));
      const numbers = this.#pace.due(peer.address, message, summary, nowMs);
      return numbers.map((value): PeerMessage => ({ peer, address, message: { kind: "answer", value } }));
    });
  }

  [Symbol.dispose](): void {
    this.#parts.file.write(undefined);
  }

  #isHolder(address: IpAddress): boolean {
    return this.#parts.roles.of(address) === "holder" && !this.#parts.roles.isDraining(address);
  }

  /** Returns whether an address has moved, or a host has made or withdrawn a drain request. */
  #noteChanges(planned: readonly FloatingAddress[], peers: readonly Peer[], nowMs: number): boolean {
    const { kernelReader, plans } = this.#parts;
    if (nowMs >= this.#dueMs)
      this.#leavingPeers = peers.map(({ address }) => kernelReader.ofPeer("leaves", address)?.size).join();
    const situation: unknown[] = [plans.ticket, this.#leavingPeers];
    for (const { address } of planned) situation.push(address, this.#isHolder(address));
    const before = this.#situation;
    if (situation.length === before.length && situation.every((each, index) => each === before[index])) return false;
    this.#situation = situation;
    this.#changedMs = nowMs;
    this.#neededMs = nowMs;
    this.#listedMs = -Infinity;
    this.#devices = kernelReader.devices();
    for (const { name, addresses } of this.#devices)
      for (const { address } of addresses) if (plans.has(address)) this.#heldAt.set(address, name);
    this.#clients = new Map(
      planned.map(({ address }) => [
        address,
        this.#clients.get(address) ?? new AddressClients(address, this.#isHolder(address), nowMs),
      ]),
    );
    return true;
  }

  #listPorts(planned: readonly FloatingAddress[], nowMs: number): void {
    const isFirst = this.#listedMs === -Infinity;
    this.#listedMs = nowMs;
    this.#listeners = listListeners(this.#parts.kernelReader).filter(({ port }) => port !== everyPort);
    const sort = sorterOf(this.#listeners);
    // Other sockets come and go, and each new port rewrites the rules. So they count only at a request or a move.
    const found = [
      ...planned.flatMap(({ address }) => portsAt(sort({ address, isPublic: true }).configured, address)),
      ...(isFirst ? planned.flatMap(({ address }) => portsAt(this.#listeners, address)) : []),
    ];
    const all = new Set([...this.#ports, ...found]);
    const ports = [...all].slice(0, listenersMax);
    if (ports.length > this.#ports.length) this.#ports = sortedPorts(ports);
  }

  #conclude(
    planned: readonly FloatingAddress[],
    peers: readonly Peer[],
  ): ReadonlyMap<IpAddress, Conclusion | undefined> {
    const { kernelReader, roles, clock } = this.#parts;
    this.#messages = new Map(
      peers.flatMap(({ address }) => {
        const read = messageIn(kernelReader.agesOfNumbers("answers", address));
        const message = read === "incomplete" ? (this.#messages.get(address) ?? {}) : read;
        return message === "none" ? [] : [[address, message] as const];
      }),
    );
    const readingOf = (family: 4 | 6): AttemptReading =>
      new AttemptReading(kernelReader.netfilter, floatingTable(family), family);
    const readings = { 4: readingOf(4), 6: readingOf(6) };
    let past: ReadonlyMap<IpAddress, readonly PastConnections[]> | undefined;
    const concludeOne = ({ address, peers: own }: FloatingAddress): Conclusion | undefined => {
      const reading = readings[familyOf(address)];
      const paths = peers.filter((peer) => own.includes(peer.address));
      // Routes may take any time to converge, so arrivals prove something only if the address moves by ARP or neighbour discovery.
      const isAnnounced = roles.of(address) !== "holder" && !paths.some(({ tunnel }) => tunnel);
      return this.#clients.get(address)?.conclude({
        isHolder: this.#isHolder(address),
        notes: () => reading.notesOf(address),
        listening: portsAt(this.#listeners, address),
        past: () => {
          past ??= listPastConnections(this.#ports);
          return [...reading.servedAt(address), ...(past.get(address) ?? [])];
        },
        arrivals: () =>
          isAnnounced ? reading.arrivalsAt(address, (device) => this.#isOfNetwork(device, address, paths)) : new Map(),
        messages: this.#messages,
        nowMs: clock.monotonicMs(),
      });
    };
    return new Map(planned.map((entry) => [entry.address, concludeOne(entry)]));
  }

  #isOfNetwork(device: string, address: IpAddress, paths: readonly Peer[]): boolean {
    const isSegment = ({ local }: Peer): boolean => segmentDevice(this.#devices, address, local)?.name === device;
    return this.#heldAt.get(address) === device || paths.some(isSegment);
  }

  #entryOf(
    { address, peers: own }: FloatingAddress,
    peers: readonly Peer[],
    conclusion: Conclusion | undefined,
  ): EvidenceEntry {
    const local = peers.find((peer) => own.includes(peer.address))?.local;
    const target = (this.#isHolder(address) ? local : conclusion?.holder) ?? own.join(" or ");
    const { judgement, lacksBaseline } = conclusion ?? {};
    // Just after a return, the peer's last report may still list the address. The judgement then describes the earlier drain.
    const isLocal = this.#isHolder(address) || this.#parts.roles.hasSettled(address);
    return { address, isLocal, target, judgement, lacksBaseline };
  }
}

function portsAt(listeners: readonly HostListener[], address: IpAddress): Port[] {
  return listeners
    .filter((listener) => listensAt(listener, address))
    .map(({ protocol, port }): Port => `${protocol}/${port}`);
}
