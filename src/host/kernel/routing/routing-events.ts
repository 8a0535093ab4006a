/**
 * Notices changes of devices, addresses, routing rules, sysctls of devices, and routes
 * (rtnetlink's multicast groups).
 *
 * The socket is polled instead of read by a thread: the events contain nothing that the caller needs, and polling every
 * few milliseconds gathers those of one change.
 */
import { messageFlag } from "../libc.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { accept, drop, jump, load, type Step, socketFilter } from "../netlink/socket-filter.ts";

/** RTNLGRP_LINK, _NEIGH, and _IFADDR, _ROUTE, _RULE and _NETCONF of IPv4 and of IPv6 */
const groups = [1, 3, 5, 7, 8, 24, 9, 11, 19, 25];
const offsetOf = { type: 4, routeTable: 20 } as const;
/** RTM_NEWNEIGH, which is frequent, and the types of route events. */
const newNeighbour = 28;
const routeEvents = { new: 24, deleted: 25 } as const;
/** The table's 8 bits. Tables with higher numbers, as those of channels, all have RT_TABLE_COMPAT there. */
const tableBits = { main: 254, channels: 252 } as const;
/** Only the existence of an event matters, not its content. */
const eventBytes = 16;
const maxEvents = 10_000;

const program = (table: number): readonly Step<"route" | "accept" | "drop">[] => [
  { code: load.byteAt, value: offsetOf.type },
  { code: jump.equal, value: newNeighbour, yes: "drop", no: "next" },
  { code: jump.equal, value: routeEvents.new, yes: "route", no: "next" },
  { code: jump.equal, value: routeEvents.deleted, yes: "route", no: "accept" },
  { label: "route", code: load.byteAt, value: offsetOf.routeTable },
  { code: jump.equal, value: table, yes: "accept", no: "drop" },
  { label: "accept", ...accept },
  { label: "drop", ...drop },
];

export class RoutingEvents implements Disposable {
  readonly #socket: NetlinkSocket;
  readonly #buffer = new Uint8Array(eventBytes);

  /** @param tables whose routes are noticed */
  constructor(tables: keyof typeof tableBits = "channels") {
    this.#socket = new NetlinkSocket(netlinkFamily.route, { groups });
    this.#socket.attachFilter(socketFilter(program(tableBits[tables])));
  }

  /** Whether anything has changed since the last call. Does not wait. */
  take(): boolean {
    let changed = false;
    for (let count = 0; count < maxEvents; count++) {
      if (this.#socket.receive(this.#buffer, messageFlag.dontWait) === "empty") break;
      changed = true;
    }
    return changed;
  }

  /** Waits until {@link take} has something to report. Throws the abort reason. */
  next(signal: AbortSignal): Promise<void> {
    return this.#socket.readable(signal);
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }
}
