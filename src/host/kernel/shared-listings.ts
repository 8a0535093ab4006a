/**
 * Lets one listing of the kernel's sockets, and one of its tracking entries, serve many addresses. The kernel walks its whole
 * table for each listing, even if that asks for one address.
 *
 * A job with a loop over addresses calls {@link SharedListings.share} first. Each job needs an object of its own, because a
 * shared listing may be as old as that call.
 */
import { type IpAddress, ipAddressFromBytes, mappedBytes } from "../../core/flow/address.ts";
import type { BackgroundListings } from "./conntrack/background-listings.ts";
import { conntrackUsage, streamConntrack } from "./conntrack/conntrack.ts";
import { type ConntrackFilter, rowFilter } from "./conntrack/conntrack-request.ts";
import { ConntrackRows, conntrackRowBytes, rowField, tupleField } from "./conntrack/conntrack-row.ts";
import { concatBytes, viewOf } from "./netlink/attributes.ts";
import type { NetlinkSocket } from "./netlink/netlink.ts";
import { connectionStates } from "./sockets/sock-diag.ts";
import { countTcpSockets } from "./sockets/socket-count.ts";
import { SocketRow } from "./sockets/socket-row.ts";
import { type ScanQuery, scanTcpSockets } from "./sockets/socket-scan.ts";

/** For fewer addresses, the kernel's filters save more than a common listing does. */
export const sharedFrom = 4;
/** With more sockets and entries, a copy would take over 100 MB. Each address then gets a listing of its own. */
const rowsMax = 300_000;
const rowsPerStep = 256;

/** The places of a row at which a filter looks for the local address. */
const localFields = [
  rowField.original + tupleField.destination,
  rowField.original + tupleField.source,
  rowField.reply + tupleField.destination,
];

type Rows = ReadonlyMap<IpAddress, Uint8Array[]>;

interface Round {
  readonly addresses: ReadonlySet<IpAddress>;
  /** Each is read when the first address needs it. */
  sockets?: Rows;
  entries?: Rows;
}

export class SharedListings {
  #round: Round | undefined;

  /** Until the result is disposed of, these addresses share their listings. */
  share(addresses: readonly IpAddress[]): Disposable {
    const isShared =
      addresses.length >= sharedFrom && (countTcpSockets() ?? 0) + (conntrackUsage()?.count ?? 0) <= rowsMax;
    this.#round = isShared ? { addresses: new Set(addresses) } : undefined;
    return { [Symbol.dispose]: () => (this.#round = undefined) };
  }

  /** Whether {@link sockets} has the address's sockets without asking the kernel. */
  hasSockets(address: IpAddress): boolean {
    return this.#round?.sockets?.has(address) === true;
  }

  /** Like {@link scanTcpSockets}, but not for listeners. */
  *sockets(
    query: ScanQuery & { readonly localAddress: IpAddress },
    visit: (row: SocketRow) => void,
  ): Generator<void, void> {
    const round = this.#round;
    if (!round?.addresses.has(query.localAddress)) return yield* scanTcpSockets(query, visit);
    round.sockets ??= yield* readSockets(round.addresses);
    const { states = connectionStates } = query;
    const row = new SocketRow();
    for (const [index, bytes] of round.sockets.get(query.localAddress)?.entries() ?? []) {
      if (states.some((state) => state === row.moveTo(viewOf(bytes), 0, bytes.length).state)) visit(row);
      if (index % rowsPerStep === rowsPerStep - 1) yield;
    }
  }

  /** Like {@link entries}, but uses `background` if the address shares no listing and the table is small. */
  async fetchEntries(
    background: BackgroundListings,
    netlink: NetlinkSocket,
    filter: ConntrackFilter & { readonly localAddress: IpAddress },
  ): Promise<Iterable<ConntrackRows>> {
    const isShared = this.#round?.addresses.has(filter.localAddress) === true;
    return !isShared && background.areSuitable ? await background.list(filter) : this.entries(netlink, filter);
  }

  /** Like {@link streamConntrack}. */
  *entries(
    netlink: NetlinkSocket,
    filter: ConntrackFilter & { readonly localAddress: IpAddress },
  ): Generator<ConntrackRows> {
    const round = this.#round;
    if (!round?.addresses.has(filter.localAddress)) return yield* streamConntrack(netlink, filter);
    round.entries ??= yield* readEntries(netlink, round.addresses);
    const isWanted = rowFilter(filter);
    const wanted = (round.entries.get(filter.localAddress) ?? []).filter((row) => isWanted(row, 0));
    for (let start = 0; start < wanted.length; start += rowsPerStep)
      yield rowsOf(wanted.slice(start, start + rowsPerStep));
  }
}

function* readSockets(addresses: ReadonlySet<IpAddress>): Generator<void, Rows> {
  const found = emptyRows(addresses);
  yield* scanTcpSockets({ withInfo: true }, (row) => found.get(row.local)?.push(row.toBytes()));
  return found;
}

function* readEntries(netlink: NetlinkSocket, addresses: ReadonlySet<IpAddress>): Generator<ConntrackRows, Rows> {
  const found = emptyRows(addresses);
  for (const { packed } of streamConntrack(netlink)) {
    for (let start = 0; start < packed.count * conntrackRowBytes; start += conntrackRowBytes) {
      const row = packed.bytes.subarray(start, start + conntrackRowBytes);
      const locals = localFields.map((field) => ipAddressFromBytes(row.subarray(field, field + mappedBytes)));
      for (const local of new Set(locals)) found.get(local)?.push(row);
    }
    yield rowsOf([]);
  }
  return found;
}

function emptyRows(addresses: ReadonlySet<IpAddress>): Rows {
  return new Map(Array.from(addresses, (address) => [address, []]));
}

function rowsOf(rows: readonly Uint8Array[]): ConntrackRows {
  return new ConntrackRows({ bytes: new Uint8Array(concatBytes(rows)), count: rows.length, malformed: 0 });
}
