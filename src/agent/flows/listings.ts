/** What the flow observer needs from the kernel: tracking entries and sockets. Implemented by host-listings.ts. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import type {
  ConntrackRecord,
  FlowScope,
  ObservedChange,
  SocketEnds,
  SocketRecord,
  Tuple,
} from "../../core/flow/observe.ts";
import type { EntryTimeouts } from "../../core/flow/progress.ts";
import type { MaskedMark } from "../../host/kernel/conntrack/conntrack-request.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";

/** Receives the entries of a listing: first all tracking entries, then the sockets. */
export interface ListingVisitor {
  /** The visitor needs an untranslated TCP entry after its handshake only if it has this mark. An entry may then come twice. */
  readonly notableMark?: MaskedMark | undefined;
  connection(record: ConntrackRecord): void;
  socket(socket: TcpSocket): void;
}

export interface Listings {
  /** TCP sockets that are not listening, with this local address. */
  sockets(local: IpAddress): readonly TcpSocket[];
  /** Tracking entries with this address at either end. */
  connections(local: IpAddress): readonly ConntrackRecord[];
  /** Lists both in slices, starting after this call. It may leave out an established entry without a translation or a mark. Without `local` it lists all addresses. */
  walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void>;
}

/** What the comparison with the sockets needs. Implemented by host-lookups.ts. */
export interface Lookups {
  /** Also a socket in TIME_WAIT, but no listener. */
  socket(ends: SocketEnds): SocketRecord | undefined;
  /** The TCP entry that has this tuple in either direction. */
  entry(tuple: Tuple): ConntrackRecord | undefined;
  removeEntry(entry: ConntrackRecord): void;
  /** Replaces an established, untranslated entry by one that the other end has begun. */
  reverseEntry(entry: ConntrackRecord): void;
  /** Visits the sockets that are past their handshake and have not ended, in steps. A record is valid during its visit. */
  scan(visit: (socket: SocketRecord) => void): Iterable<void>;
  timeouts(): EntryTimeouts;
  /** Processor time of the process so far. */
  processorMs(): number;
}

/** Addresses whose flows are listed regularly, because kernel events may not report them. */
export interface ListedFlows {
  readonly addresses: readonly IpAddress[];
  readonly scope: FlowScope;
  /** Returns what an event says about a flow of these addresses. Undefined if there are none. */
  observer?(): ((record: ConntrackRecord) => ObservedChange | undefined) | undefined;
  /** Likewise for the flows that {@link list} leaves out. They only get connection events. */
  sideObserver?(): ((record: ConntrackRecord) => ObservedChange | undefined) | undefined;
  /** Lists the flows of all these addresses, in slices between which other tasks run. */
  list(note: (flow: ObservedChange) => void, only?: Extract<Protocol, "udp">): Promise<void>;
}
