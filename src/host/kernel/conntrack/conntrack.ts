/**
 * The kernel's connection tracking table: its entries and their marks.
 *
 * A network namespace tracks connections only if one of its rules uses `ct`. The end of a TCP connection is visible as
 * a change of its TCP state; the `destroy` event comes seconds to minutes later.
 */
import { readFileSync } from "node:fs";
import type { ConntrackRecord } from "../../../core/flow/observe.ts";
import type { EntryTimeouts } from "../../../core/flow/progress.ts";
import { messageFlags, NetlinkSocket, netlinkFamily, type PayloadVisitor } from "../netlink/netlink.ts";
import { ConntrackRowWriter, conntrackMessage } from "./conntrack-codec.ts";
import {
  type ConntrackFilter,
  type ConntrackKey,
  closeRequest,
  createRequest,
  deleteRequest,
  keyBytes,
  listRequest,
  type NewEntry,
  renewRequest,
  rowFilter,
  setMarkRequest,
} from "./conntrack-request.ts";
import { ConntrackRows } from "./conntrack-row.ts";
import { passesOf } from "./listing-passes.ts";

/** Opens the socket for the functions below. It belongs to the network namespace of the calling thread. */
export function openConntrack(): NetlinkSocket {
  return new NetlinkSocket(netlinkFamily.netfilter);
}

/** Makes the kernel load its modules for tracking, which have the sysctls. That alone tracks no packet. */
export function loadConntrack(netlink: NetlinkSocket): void {
  netlink.tryRequest(conntrackMessage.statistics, 0, listRequest({}), "load connection tracking");
}

/**
 * Lists the entries synchronously; 100,000 take about 0.2 s. This is not a consistent snapshot: entries that are
 * created or removed meanwhile may be missing. Each entry is an `update` record.
 */
export function dumpConntrack(netlink: NetlinkSocket, filter: ConntrackFilter = {}): ConntrackRows {
  const writer = new ConntrackRowWriter(rowFilter(filter));
  for (const message of netlink.stream(conntrackMessage.get, listRequest(filter), "list conntrack entries")) {
    writer.addMessage(message.type, message.flags, message.payload);
  }
  return new ConntrackRows(writer.take());
}

/** Number of kernel messages per step, which take a fraction of a millisecond. */
const messagesPerStep = 128;

/**
 * Like {@link dumpConntrack}, but in steps between which the caller may do other work. `netlink` must not be used
 * otherwise until the generator ends.
 */
export function* streamConntrack(netlink: NetlinkSocket, filter: ConntrackFilter = {}): Generator<ConntrackRows> {
  for (const pass of passesOf(filter, () => conntrackUsage()?.count ?? 0)) yield* streamPass(netlink, pass);
}

function* streamPass(netlink: NetlinkSocket, filter: ConntrackFilter): Generator<ConntrackRows> {
  const writer = new ConntrackRowWriter(rowFilter(filter));
  let messages = 0;
  for (const message of netlink.stream(conntrackMessage.get, listRequest(filter), "list conntrack entries")) {
    writer.addMessage(message.type, message.flags, message.payload);
    messages++;
    if (messages % messagesPerStep === 0) yield new ConntrackRows(writer.take());
  }
  yield new ConntrackRows(writer.take());
}

/** Undefined if the kernel does not have the entry, or refuses the request. */
export function readConntrack(netlink: NetlinkSocket, key: ConntrackKey): ConntrackRecord | undefined {
  return readConntracks(netlink, [key])[0];
}

/** Those of the entries that exist. The requests share their system calls. */
export function readConntracks(netlink: NetlinkSocket, keys: readonly ConntrackKey[]): ConntrackRecord[] {
  netlink.requestEach(
    conntrackMessage.get,
    keys.map((key) => keyBytes(key)),
    "read a conntrack entry",
    takeEntry,
  );
  return entryWriter.count === 0 ? [] : [...new ConntrackRows(entryWriter.take())];
}

const takeEntry: PayloadVisitor = (view, start, end) =>
  entryWriter.addMessage(conntrackMessage.new, 0, new Uint8Array(view.buffer, view.byteOffset + start, end - start));

/** Sharing it is safe because its use is synchronous. */
const entryWriter = new ConntrackRowWriter();

/** `absent`: the table does not have the entry, or no longer has it. */
export type ConntrackOutcome = "done" | "absent";

/** Sets the bits of `mask` in the entry's mark to those of `mark`, and keeps the others. */
export function setConntrackMark(
  netlink: NetlinkSocket,
  key: ConntrackKey,
  mark: number,
  mask: number,
): ConntrackOutcome {
  return change(netlink, conntrackMessage.new, setMarkRequest(key, mark, mask), "set the mark of a conntrack entry");
}

/** Gives a TCP entry the state and the timeout that a reset would give it. */
export function closeConntrack(netlink: NetlinkSocket, key: ConntrackKey): ConntrackOutcome {
  return change(netlink, conntrackMessage.new, closeRequest(key), "close a conntrack entry");
}

export function renewConntrack(netlink: NetlinkSocket, key: ConntrackKey, timeoutSeconds: number): ConntrackOutcome {
  return change(netlink, conntrackMessage.new, renewRequest(key, timeoutSeconds), "renew a conntrack entry");
}

/** Returns false if an entry has one of the tuples already. */
export function createConntrack(netlink: NetlinkSocket, entry: NewEntry): boolean {
  const flags = messageFlags.create | messageFlags.exclusive;
  const outcome = netlink.tryRequest(conntrackMessage.new, flags, createRequest(entry), "create a conntrack entry");
  if (outcome.ok || outcome.error.errno === "EEXIST") return outcome.ok;
  throw outcome.error;
}

export function deleteConntrack(netlink: NetlinkSocket, key: ConntrackKey): ConntrackOutcome {
  return change(netlink, conntrackMessage.delete, deleteRequest(key), "delete a conntrack entry");
}

/** Fill level of the table. The maximum applies to the host, the count to this network namespace. */
export interface ConntrackUsage {
  readonly count: number;
  readonly max: number;
}

/** Undefined if the kernel does not support connection tracking or has not loaded it. */
export function conntrackUsage(): ConntrackUsage | undefined {
  try {
    return { count: readNumber("nf_conntrack_count"), max: readNumber("nf_conntrack_max") };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

/** The kernel uses the shortest timeout that applies. */
export function entryTimeouts(): EntryTimeouts {
  const read = (name: string) => readNumber(`nf_conntrack_tcp_timeout_${name}`);
  const established = read("established");
  return { established, unacknowledged: Math.min(established, read("unacknowledged"), read("max_retrans")) };
}

/** How long the kernel keeps the entry of a closed connection, of a reset one, and of a UDP flow with a single exchange. */
export function endedEntrySeconds(): Readonly<Record<"TIME_WAIT" | "CLOSE" | "udp", number>> {
  return {
    TIME_WAIT: readNumber("nf_conntrack_tcp_timeout_time_wait"),
    CLOSE: readNumber("nf_conntrack_tcp_timeout_close"),
    udp: readNumber("nf_conntrack_udp_timeout"),
  };
}

function readNumber(name: string): number {
  return Number.parseInt(readFileSync(`/proc/sys/net/netfilter/${name}`, "utf8"), 10);
}

function change(netlink: NetlinkSocket, type: number, payload: Uint8Array, operation: string): ConntrackOutcome {
  const outcome = netlink.tryRequest(type, 0, payload, operation);
  if (outcome.ok) return "done";
  if (outcome.error.errno === "ENOENT") return "absent";
  throw outcome.error;
}
