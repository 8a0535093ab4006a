/**
 * Watches who ends the TCP connections that a host has after a move, in pairs and clusters. Its table exists only while it
 * watches a connection. If the kernel refuses the table, the ends stay unknown.
 */

import { closerOfState, endCountsOf } from "../../core/api/end-counts.ts";
import { type EndCounts, type EndKind, endKinds } from "../../core/api/remap.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { Logger } from "../../runtime/log.ts";
import { endSet, endTable, watchedMax } from "../dataplane/nft/end-table.ts";
import { directRouting } from "../kernel/ipvs.ts";
import { flowKeys } from "../kernel/nftables/flow-keys.ts";
import { OwnedTables } from "../kernel/nftables/owned-tables.ts";
import { addressFromRaw } from "../kernel/routing/rtnetlink.ts";
import type { SocketList } from "../kernel/sockets/socket-list.ts";

/** Connections of one address from a listing. */
export interface Listed {
  readonly sockets?: SocketList;
  readonly translated?: readonly ConntrackRecord[];
}

interface Watched {
  readonly keys: FlowKey[];
  /** What to add to the kernel's counters: the sockets that were closing already, less the counts of an earlier drain. */
  readonly offsets: Record<EndKind, number>;
}

interface Reading {
  readonly counters: ReadonlyMap<EndKind, ReadonlyMap<IpAddress | undefined, number | undefined>>;
  /** The addresses that it has served. */
  readonly served: Set<IpAddress>;
}

export class EndWatch implements Disposable {
  readonly #table: string;
  readonly #log: Pick<Logger, "warn">;
  readonly #watched = new Map<IpAddress, Watched>();
  readonly #readings = new Map<AddressFamily, Reading>();
  #tables: OwnedTables | undefined;
  #hasTable = false;
  #hasWarned = false;

  /** @param table its family and name, which no other watch of this host has */
  constructor(table: string, log: Pick<Logger, "warn">) {
    this.#table = table;
    this.#log = log;
  }

  /** Watches these connections too, up to {@link watchedMax} of all addresses. Add each only once. */
  add(address: IpAddress, { sockets, translated = [] }: Listed): void {
    if ((sockets?.length ?? 0) + translated.length === 0) return;
    const room = [...this.#watched.values()].reduce((left, { keys }) => left - keys.length, watchedMax);
    const watched = this.#watched.get(address) ?? this.#begin(address);
    const flows: FlowKey[] = [];
    for (const { state, remote: peer, remotePort: peerPort, localPort: port } of sockets?.slice(0, room) ?? []) {
      const closer = closerOfState[state];
      if (closer === undefined) flows.push({ address, protocol: "tcp", peer, peerPort, port });
      else watched.offsets[closer]++;
    }
    // A half-closed entry does not say who has closed, and with direct routing the server's packets bypass this host.
    const isDirect = directRouting();
    for (const record of translated.slice(0, room - flows.length)) {
      if (record.tcpState !== "ESTABLISHED" || isDirect(record)) continue;
      const inbound = record.original.destination === address ? record.original : record.reply;
      const { source: peer, sourcePort: peerPort, destinationPort: port } = inbound;
      flows.push({ address, protocol: "tcp", peer, peerPort, port });
    }
    if (flows.length > 0 && this.#ensureTable() && this.#change("add", familyOf(address), flows))
      watched.keys.push(...flows);
  }

  /**
   * Includes the resets of baton's own cuts. Undefined if no connection of the address is watched.
   * @param mustBeFresh the counts must be those of now. Otherwise one reading of the kernel's counters serves each address once.
   */
  read(address: IpAddress, mustBeFresh = true): EndCounts | undefined {
    const watched = this.#watched.get(address);
    if (watched === undefined) return undefined;
    const counts = this.#counts(address, mustBeFresh);
    return endCountsOf((kind) => counts[kind] + watched.offsets[kind]);
  }

  forget(...addresses: readonly IpAddress[]): void {
    const keys = addresses.flatMap((address) => this.#watched.get(address)?.keys ?? []);
    const known = addresses.filter((address) => this.#watched.delete(address));
    if (known.length === 0 || !this.#hasTable) return;
    if (this.#watched.size === 0) this.#hasTable = !this.#succeeded(this.#tables?.replace(""));
    else
      for (const [family, flows] of Map.groupBy(keys, ({ address }) => familyOf(address)))
        this.#change("remove", family, flows);
  }

  [Symbol.dispose](): void {
    this.#tables?.[Symbol.dispose]();
  }

  #begin(address: IpAddress): Watched {
    const counts = this.#counts(address, true);
    const watched = { keys: [], offsets: { ...endCountsOf((kind) => 0 - counts[kind]) } };
    this.#watched.set(address, watched);
    return watched;
  }

  #ensureTable(): boolean {
    this.#tables ??= new OwnedTables();
    this.#hasTable ||= this.#succeeded(this.#tables.replace(endTable(this.#table)));
    return this.#hasTable;
  }

  #change(action: "add" | "remove", family: AddressFamily, flows: readonly FlowKey[]): boolean {
    const change = { action, set: endSet("open", family), flows };
    return this.#succeeded(this.#tables?.changeSet(this.#table, change, flowKeys));
  }

  #counts(address: IpAddress, mustBeFresh: boolean): EndCounts {
    const family = familyOf(address);
    const last = this.#readings.get(family);
    const reading = last === undefined || mustBeFresh || last.served.has(address) ? this.#readCounters(family) : last;
    this.#readings.set(family, reading);
    reading.served.add(address);
    return endCountsOf((kind) => reading.counters.get(kind)?.get(address) ?? 0);
  }

  #readCounters(family: AddressFamily): Reading {
    const counters = endKinds.map((kind) => {
      const elements = this.#hasTable ? this.#tables?.elementsOf(this.#table, endSet(kind, family)) : [];
      return [kind, new Map(elements?.map(({ key, packets }) => [addressFromRaw(key), packets]))] as const;
    });
    return { counters: new Map(counters), served: new Set() };
  }

  #succeeded(refusal: string | undefined): boolean {
    if (refusal !== undefined && !this.#hasWarned)
      this.#log.warn({ message: refusal }, "this kernel refused a table: reports may not say who ended connections");
    this.#hasWarned ||= refusal !== undefined;
    return refusal === undefined;
  }
}
