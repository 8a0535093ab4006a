/**
 * Keeps the count true if several hosts' IPVS know a connection, as with the sync daemon.
 *
 * A host answers for all entries that it has when the address leaves, but not for copies that arrive later. It asks the holder
 * about each connection, and disowns those that the holder can serve alone. The results are in the kernel's sets, where the
 * commands read them too.
 */
import { randomInt } from "node:crypto";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { Tuple } from "../../core/flow/observe.ts";
import { type FloatingLayout, floatingTable } from "../../host/dataplane/floating/layout.ts";
import { buildInquiry } from "../../host/dataplane/floating/reports.ts";
import type { IpvsSet } from "../../host/dataplane/floating/sets.ts";
import { flowsMax } from "../../host/dataplane/nft/kernel-set.ts";
import { detourMark } from "../../host/dataplane/nft/mark.ts";
import { mayServe } from "../../host/dataplane/nft/virtual-services.ts";
import { dumpIpvsConnections } from "../../host/kernel/ipvs.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { RawIpSocket } from "../../host/kernel/sockets/raw-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Roles } from "../roles.ts";
import { isOpenEntry, tcpElement } from "./connections.ts";
import { elementsIn } from "./listing.ts";

/** The most inquiries that one step sends for one address. An inquiry asks the holder whether it can serve a connection. */
const inquiriesMax = 1_000;
/** The pause before this host asks again, because the sync daemon may tell the holder of a connection later. */
const repeatMs = 5_000;
const elementsPerTransaction = 1_000;

/** The connections of one address that this host asks about. The number of each is `first` plus its position. */
interface Round {
  readonly connections: readonly Tuple[];
  readonly first: number;
  readonly answered: Set<number>;
  asked: number;
  askedMs: number;
}

export class IpvsTakeover {
  readonly #kernelReader: FloatingKernelReader;
  readonly #roles: Roles;
  readonly #clock: Clock;
  readonly #rounds = new Map<IpAddress, Round>();

  constructor(kernelReader: FloatingKernelReader, roles: Roles, clock: Clock) {
    this.#clock = clock;
    this.#kernelReader = kernelReader;
    this.#roles = roles;
  }

  /** Call it about twice a second. @throws KernelError, or Error with nft's message */
  step(layout: FloatingLayout | undefined): void {
    for (const address of this.#rounds.keys()) if (this.#roles.left(address) === 0) this.#rounds.delete(address);
    if (layout?.ipvs === undefined) return;
    for (const { address } of layout.addresses) {
      if (!layout.ipvs.services.some(({ service }) => mayServe(service, address))) continue;
      const isListed = this.#kernelReader.addressesIn(familyOf(address), "ipvs_listed")?.has(address);
      if (isListed === undefined) continue;
      const isServing = this.#roles.of(address) === "holder" && !this.#roles.isBypassed(address);
      if (!isServing && !isListed) this.#inherit(address);
      if (isServing && isListed) this.#forget(address);
      if (this.#roles.left(address) > 0) this.#ask(layout, address);
    }
  }

  #inherit(address: IpAddress): void {
    const entries = this.#roles.of(address) === "idle" ? [] : [...dumpIpvsConnections()];
    const copies = entries
      .filter((entry) => entry.isCopy && entry.original.destination === address && isOpenEntry(entry))
      .map(({ original }) => tcpElement(original));
    change("add", "ipvs_inherited", address, copies.slice(0, flowsMax));
    change("add", "ipvs_listed", address, [address]);
  }

  #forget(address: IpAddress): void {
    change("delete", "ipvs_listed", address, [address]);
    for (const set of ["ipvs_inherited", "ipvs_disowned"] as const) {
      const own = [...elementsIn(this.#kernelReader, familyOf(address), set)].filter((each) =>
        each.startsWith(`${address} `),
      );
      change("delete", set, address, own);
    }
  }

  #ask({ peers, marks }: FloatingLayout, address: IpAddress): void {
    const holders = peers.filter((peer) => this.#kernelReader.ofPeer("holding", peer.address)?.has(address));
    const last = this.#rounds.get(address);
    if (last !== undefined) this.#takeAnswers(address, last);
    // With several holders this host asks none, because any of them may get the connection's packets.
    const [holder, other] = holders;
    if (holder === undefined || other !== undefined) return;
    const round =
      last !== undefined && this.#clock.monotonicMs() - last.askedMs < repeatMs ? last : this.#begin(address);
    const due = round.connections.slice(round.asked, round.asked + inquiriesMax);
    if (due.length === 0) return;
    using socket = new RawIpSocket();
    const mark = holder.tunnel === undefined ? 0 : detourMark(marks, holder.index);
    for (const each of due) socket.send(buildInquiry(each, round.first + round.asked++), holder.address, mark);
    round.askedMs = this.#clock.monotonicMs();
  }

  #begin(address: IpAddress): Round {
    const connections = this.#roles.tally(address)?.ipvs ?? [];
    const round = {
      connections,
      first: randomInt(2 ** 31),
      answered: new Set<number>(),
      asked: 0,
      askedMs: this.#clock.monotonicMs(),
    };
    this.#rounds.set(address, round);
    return round;
  }

  #takeAnswers(address: IpAddress, { connections, first, answered }: Round): void {
    const positions = (this.#kernelReader.keysIn(familyOf(address), "ipvs_answers") ?? [])
      .map((key) => Buffer.from(key).readUInt32BE() - first)
      .filter((position) => !answered.has(position));
    disown(
      address,
      positions.flatMap((position) => connections[position] ?? []),
    );
    for (const position of positions) answered.add(position);
  }
}

/** IPVS can't delete an entry. So these connections stay in its table, but this host no longer counts or serves them. */
export function disown(address: IpAddress, connections: readonly Tuple[]): void {
  change("add", "ipvs_disowned", address, connections.map(tcpElement));
}

function change(verb: "add" | "delete", set: IpvsSet, address: IpAddress, elements: readonly string[]): void {
  if (elements.length === 0) return;
  using nftables = new Nftables();
  for (let start = 0; start < elements.length; start += elementsPerTransaction) {
    const some = `${floatingTable(familyOf(address))} ${set} { ${elements.slice(start, start + elementsPerTransaction).join(", ")} }`;
    // A rule may have deleted an element meanwhile, and deleting a missing one fails.
    TableWatch.own(() => nftables.apply(`add element ${some}\n${verb === "add" ? "" : `delete element ${some}\n`}`));
  }
}
