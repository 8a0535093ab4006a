/**
 * Watches who ends the TCP connections that a host has after a move, in pairs and clusters. Its table exists only while it
 * watches a connection. If the kernel refuses the table, the ends stay unknown.
 */

import { closerOfState, endCountsOf, sumOfEnds } from "../../core/api/end-counts.ts";
import { type EndCounts, type EndKind, endKinds } from "../../core/api/remap.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { endSet, endTable, translatedEndHooks, watchedMax } from "../dataplane/nft/end-table.ts";
import { directRouting } from "../kernel/ipvs.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { flowKeys } from "../kernel/nftables/flow-keys.ts";
import { OwnedTables } from "../kernel/nftables/owned-tables.ts";
import type { SetElement } from "../kernel/nftables/set-elements.ts";
import { addressFromRaw } from "../kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import type { SocketList } from "../kernel/sockets/socket-list.ts";
import { type Closes, ServerStops, ServersLook } from "./server-stops.ts";

/** Connections of one address from a listing. */
export interface Listed {
  readonly sockets?: SocketList;
  readonly translated?: readonly ConntrackRecord[];
}

export interface EndWatchParts {
  /** Whether the host's drainHook runs, or has just ended. */
  isHookRecent(): boolean;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Pick<Logger, "warn">;
}

/** What has become of the watched connections of one address. */
export interface SeenEnds {
  /** Includes the resets of baton's own cuts. */
  readonly counts: EndCounts;
  /** Those of `closedByServer` that ended because the server stopped. */
  readonly stopped: number;
  /** `stopped` may still grow, although no connection is left. */
  readonly isUndecided: boolean;
}

interface Watched {
  readonly stops: ServerStops;
  readonly keys: FlowKey[];
  /** What to add to the kernel's counters: the sockets that were closing already, less the counts of an earlier drain. */
  readonly offsets: Record<EndKind, number>;
  /** The number of those sockets. */
  closing: number;
}

interface Reading {
  readonly counters: ReadonlyMap<EndKind, ReadonlyMap<IpAddress | undefined, number | undefined>>;
  /** The server's FINs without an answer just before, by {@link portName}. */
  readonly abrupt: ReadonlyMap<string, number | undefined>;
  readonly servers: ServersLook;
  /** The addresses that it has served. */
  readonly served: Set<IpAddress>;
}

/** Addresses that are added within this time share one reading. */
const sharedReadingMs = 100;

const portName = (address: IpAddress | undefined, port: number): string => `${address} ${port}`;

function countsIn({ counters }: Reading, address: IpAddress): EndCounts {
  return endCountsOf((kind) => counters.get(kind)?.get(address) ?? 0);
}

function closesIn({ abrupt }: Reading, address: IpAddress): Closes {
  return (port) => abrupt.get(portName(address, port)) ?? 0;
}

export class EndWatch implements Disposable {
  readonly #table: string;
  readonly #parts: EndWatchParts;
  readonly #watched = new Map<IpAddress, Watched>();
  readonly #readings = new Map<AddressFamily, Reading>();
  #tables: OwnedTables | undefined;
  #diag: NetlinkSocket | undefined;
  #hasTable = false;
  #seesTranslated = false;
  #hasWarned = false;

  /** @param table its family and name, which no other watch of this host has */
  constructor(table: string, parts: EndWatchParts) {
    this.#table = table;
    this.#parts = parts;
  }

  /** Watches these connections too, up to {@link watchedMax} of all addresses. Add each only once. */
  add(address: IpAddress, { sockets, translated = [] }: Listed): void {
    if ((sockets?.length ?? 0) + translated.length === 0) return;
    const room = [...this.#watched.values()].reduce((left, { keys }) => left - keys.length, watchedMax);
    // The counters of an address change only while it is watched.
    const ageMs = this.#parts.clock.monotonicMs() - (this.#readings.get(familyOf(address))?.servers.nowMs ?? 0);
    const reading = this.#reading(address, this.#watched.has(address) || ageMs > sharedReadingMs);
    const watched = this.#watched.get(address) ?? this.#begin(address, countsIn(reading, address));
    const flows: FlowKey[] = [];
    for (const { state, remote: peer, remotePort: peerPort, localPort: port } of sockets?.slice(0, room) ?? []) {
      const closer = closerOfState[state];
      if (closer === undefined) flows.push({ address, protocol: "tcp", peer, peerPort, port });
      else {
        watched.offsets[closer]++;
        watched.closing++;
      }
    }
    // A half-closed entry does not say who has closed, and with direct routing the server's packets bypass this host.
    const isDirect = directRouting();
    for (const record of translated.slice(0, room - flows.length)) {
      if (record.tcpState !== "ESTABLISHED" || isDirect(record)) continue;
      const inbound = record.original.destination === address ? record.original : record.reply;
      const { source: peer, sourcePort: peerPort, destinationPort: port } = inbound;
      flows.push({ address, protocol: "tcp", peer, peerPort, port });
    }
    if (
      flows.length === 0 ||
      !this.#ensureTable(translated.length > 0) ||
      !this.#change("add", familyOf(address), flows)
    )
      return;
    watched.keys.push(...flows);
    watched.stops.add(flows, reading.servers, closesIn(reading, address));
  }

  /**
   * Undefined if no connection of the address is watched.
   * @param mustBeFresh the counts must be those of now. Otherwise one reading of the kernel's counters serves each address once.
   */
  read(address: IpAddress, mustBeFresh = true): SeenEnds | undefined {
    const watched = this.#watched.get(address);
    if (watched === undefined) return undefined;
    const { offsets, stops, keys, closing } = watched;
    const countsBy = (reading: Reading): EndCounts => {
      const counted = countsIn(reading, address);
      return endCountsOf((kind) => counted[kind] + offsets[kind]);
    };
    const last = this.#readings.get(familyOf(address));
    const hasAllEnds = last !== undefined && sumOfEnds(countsBy(last)) >= keys.length + closing;
    const reading = this.#reading(address, mustBeFresh && !hasAllEnds);
    stops.note(reading.servers, closesIn(reading, address));
    return { counts: countsBy(reading), stopped: stops.count, isUndecided: stops.isUndecided };
  }

  forget(...addresses: readonly IpAddress[]): void {
    const keys = addresses.flatMap((address) => this.#watched.get(address)?.keys ?? []);
    const known = addresses.filter((address) => this.#watched.delete(address));
    for (const address of known) this.#readings.get(familyOf(address))?.served.add(address);
    if (known.length === 0 || !this.#hasTable) return;
    if (this.#watched.size === 0) {
      this.#hasTable = !this.#succeeded(this.#tables?.replace(""));
      this.#readings.clear();
    } else
      for (const [family, flows] of Map.groupBy(keys, ({ address }) => familyOf(address)))
        this.#change("remove", family, flows);
  }

  [Symbol.dispose](): void {
    this.#tables?.[Symbol.dispose]();
    this.#diag?.[Symbol.dispose]();
  }

  #begin(address: IpAddress, counts: EndCounts): Watched {
    const offsets = { ...endCountsOf((kind) => 0 - counts[kind]) };
    const watched = { stops: new ServerStops(address), keys: [], offsets, closing: 0 };
    this.#watched.set(address, watched);
    return watched;
  }

  #ensureTable(forTranslated: boolean): boolean {
    this.#tables ??= new OwnedTables();
    this.#seesTranslated &&= this.#hasTable;
    this.#hasTable ||= this.#succeeded(this.#tables.replace(endTable(this.#table)));
    if (!this.#hasTable || !forTranslated) return this.#hasTable;
    this.#seesTranslated ||= this.#succeeded(this.#tables.extend(translatedEndHooks(this.#table)));
    return this.#seesTranslated;
  }

  #change(action: "add" | "remove", family: AddressFamily, flows: readonly FlowKey[]): boolean {
    const change = { action, set: endSet("open", family), flows };
    return this.#succeeded(this.#tables?.changeSet(this.#table, change, flowKeys));
  }

  #reading(address: IpAddress, mustBeFresh: boolean): Reading {
    const family = familyOf(address);
    const last = this.#readings.get(family);
    const reading = last === undefined || mustBeFresh || last.served.has(address) ? this.#readCounters(family) : last;
    this.#readings.set(family, reading);
    reading.served.add(address);
    return reading;
  }

  #readCounters(family: AddressFamily): Reading {
    const elementsOf = (set: Parameters<typeof endSet>[0]): readonly SetElement[] =>
      (this.#hasTable ? this.#tables?.elementsOf(this.#table, endSet(set, family)) : undefined) ?? [];
    // A port takes four bytes of a key.
    const abrupt = elementsOf("closedAbruptly").map(
      ({ key, packets }) =>
        [portName(addressFromRaw(key.slice(0, -4)), Buffer.from(key.slice(-4)).readUInt16BE()), packets] as const,
    );
    const counters = endKinds.map(
      (kind) => [kind, new Map(elementsOf(kind).map(({ key, packets }) => [addressFromRaw(key), packets]))] as const,
    );
    this.#diag ??= openSockDiag();
    const servers = new ServersLook(this.#diag, this.#parts.clock.monotonicMs(), this.#parts.isHookRecent);
    return { counters: new Map(counters), abrupt: new Map(abrupt), servers, served: new Set() };
  }

  #succeeded(refusal: string | undefined): boolean {
    if (refusal !== undefined && !this.#hasWarned)
      this.#parts.log.warn(
        { message: refusal },
        "this kernel refused a table: reports may not say who ended connections",
      );
    this.#hasWarned ||= refusal !== undefined;
    return refusal === undefined;
  }
}
