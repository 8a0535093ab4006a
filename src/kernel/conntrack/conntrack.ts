/**
 * The kernel's connection tracking table: its events, its entries and their marks.
 *
 * A network namespace tracks connections only if one of its rules uses `ct`. The end of a TCP connection is visible as
 * a change of its TCP state; the `destroy` event comes seconds to minutes later.
 */
import { readFileSync } from "node:fs";
import type { EntryTimeouts } from "../../flow/progress.ts";
import { siblingModule } from "../../runtime/installation.ts";
import { messageFlags, NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { EventWorker } from "../netlink/worker-stream.ts";
import { ConntrackRowWriter, conntrackMessage } from "./conntrack-codec.ts";
import {
  type ConntrackFilter,
  type ConntrackKey,
  closeRequest,
  createRequest,
  deleteRequest,
  listRequest,
  type NewEntry,
  rowFilter,
  setMarkRequest,
} from "./conntrack-request.ts";
import { ConntrackRows, type PackedConntrackRows } from "./conntrack-row.ts";
import type { ConntrackSourceOptions } from "./conntrack-source.ts";

/** Has room for about 100,000 events while the worker can't read. */
export const conntrackReceiveBufferBytes = 32 * 1024 * 1024;

export interface ConntrackEventsStart {
  /**
   * Called on the main thread with the events of a few milliseconds, in order. The caller must handle
   * {@link ConntrackRows.malformed}.
   */
  readonly handle: (rows: ConntrackRows) => void;
  /** Called when events were lost after the rows handled so far. The caller must list the entries again. */
  readonly overflow: () => void;
  /** Called when the subscription has ended unexpectedly. No other call follows. */
  readonly fail: (error: Error) => void;
  readonly receiveBufferBytes?: number;
}

/**
 * Subscription to events of TCP and UDP entries in the network namespace. It starts before {@link ConntrackEvents.open}
 * returns.
 *
 * With the kernel's default (net.netfilter.nf_conntrack_events=2), an entry that was created without a subscriber never
 * causes an event, not even when it ends. List the entries after subscribing, and set the sysctl to 1 if subscribers
 * may restart.
 */
export class ConntrackEvents implements AsyncDisposable {
  readonly #worker: EventWorker;

  private constructor(worker: EventWorker) {
    this.#worker = worker;
  }

  /** @throws KernelError without CAP_NET_ADMIN, or if the kernel does not support ctnetlink */
  static async open(start: ConntrackEventsStart): Promise<ConntrackEvents> {
    const options: ConntrackSourceOptions = {
      receiveBufferBytes: start.receiveBufferBytes ?? conntrackReceiveBufferBytes,
    };
    const worker = await EventWorker.open<PackedConntrackRows>({
      module: siblingModule("conntrack-source", import.meta.url),
      options,
      handle: (event) => {
        switch (event.kind) {
          case "records":
            return start.handle(new ConntrackRows(event.records));
          case "overflow":
            return start.overflow();
          case "failed":
            return start.fail(event.error);
          default:
            return event satisfies never;
        }
      },
    });
    return new ConntrackEvents(worker);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#worker[Symbol.asyncDispose]();
  }
}

/** Opens the socket for the functions below. It belongs to the network namespace of the calling thread. */
export function openConntrack(): NetlinkSocket {
  return new NetlinkSocket(netlinkFamily.netfilter);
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
  const writer = new ConntrackRowWriter(rowFilter(filter));
  let messages = 0;
  for (const message of netlink.stream(conntrackMessage.get, listRequest(filter), "list conntrack entries")) {
    writer.addMessage(message.type, message.flags, message.payload);
    messages++;
    if (messages % messagesPerStep === 0) yield new ConntrackRows(writer.take());
  }
  yield new ConntrackRows(writer.take());
}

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

function readNumber(name: string): number {
  return Number.parseInt(readFileSync(`/proc/sys/net/netfilter/${name}`, "utf8"), 10);
}

function change(netlink: NetlinkSocket, type: number, payload: Uint8Array, operation: string): ConntrackOutcome {
  const outcome = netlink.tryRequest(type, 0, payload, operation);
  if (outcome.ok) return "done";
  if (outcome.error.errno === "ENOENT") return "absent";
  throw outcome.error;
}
