/** Samples the translated TCP connections of one address, in slices. If there are many, it reads all only while some seem to stall. */
import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, innerEnds, socketEnds } from "../../core/flow/observe.ts";
import { type EntryTimeouts, isOverdue } from "../../core/flow/progress.ts";
import { type ContainerHints, changesInContainer, type Queues, type Signs } from "../../core/flow/signs.ts";
import { eachEntry } from "../../host/connections/kernel-samples.ts";
import { entryTimeouts } from "../../host/kernel/conntrack/conntrack.ts";
import {
  type ProcSocket,
  type SegmentCounts,
  segmentsBeside,
  socketsBeside,
} from "../../host/kernel/sockets/proc-sockets.ts";
import { eachInSlices, type Slices } from "../../runtime/slices.ts";
import type { Tally } from "../counting/tally.ts";
import type { Containers } from "./containers.ts";
import { stalledShareMin } from "./lost-replies.ts";

export type TranslatedSigns = Signs & { readonly record: ConntrackRecord };
type InnerSocket = Queues & Omit<ContainerHints, "isRecent" | "silentMs">;

/** A connection with more retransmissions has stalled earlier, so the repeats are probably those of others. */
const freshRetriesMax = 3;
const sampledMax = 1_000;
const retransmittingShareMax = 0.02;

export class TranslatedSamples {
  readonly #address: IpAddress;
  readonly #containers: Containers;
  readonly #slices: Slices;
  #unread: ReadonlyMap<string, number> = new Map();
  #entries: ReadonlyMap<number, Queues> = new Map();
  #segments: ReadonlyMap<number, SegmentCounts> = new Map();

  constructor(address: IpAddress, containers: Containers, slices: Slices) {
    this.#address = address;
    this.#containers = containers;
    this.#slices = slices;
  }

  async take(tally: Tally): Promise<TranslatedSigns[]> {
    const pids = await this.#containers.pidsAt(tally.innerAddresses, this.#slices);
    const isFew = tally.entryIds.length <= sampledMax;
    if (tally.entryIds.length > 0 && (isFew || (await this.#seemStalled(pids))))
      return this.#ofEntries(tally, Number.POSITIVE_INFINITY);
    // Servers on other machines are only suspected, and never cut. So some of their entries are enough.
    if (!isFew && pids.length === 0) return this.#ofEntries(tally, sampledMax);
    this.#entries = new Map();
    this.#segments = new Map();
    return [];
  }

  /** Whether some of each container's first sockets have kept their unread data since the last round, or many retransmit. */
  async #seemStalled(pids: readonly number[]): Promise<boolean> {
    const sockets = (await Promise.all(pids.map((pid) => socketsBeside(pid, "tcp", this.#slices, sampledMax)))).flat();
    const before = this.#unread;
    const unread = sockets.filter(({ unreadBytes, remotePort }) => unreadBytes > 0 && remotePort !== 0);
    this.#unread = new Map(unread.map((socket) => [socketEnds(socket), socket.unreadBytes]));
    const waits = [...this.#unread].some(([ends, bytes]) => bytes >= (before.get(ends) ?? Number.POSITIVE_INFINITY));
    return waits || sockets.filter(({ unanswered }) => unanswered > 0).length > retransmittingShareMax * sockets.length;
  }

  async #ofEntries(tally: Tally, max: number): Promise<TranslatedSigns[]> {
    const followed = new Set(tally.entryIds.slice(0, max));
    const records: ConntrackRecord[] = [];
    await eachEntry(this.#address, (record) => followed.has(record.id) && records.push(record), this.#slices.signal);
    const isAccepted = ({ original }: ConntrackRecord): boolean => original.destination === this.#address;
    const inner = await this.#innerSockets(
      records.map((each) => (isAccepted(each) ? each.reply : each.original).source),
    );
    const timeouts = entryTimeouts();
    const [signs, entries]: [TranslatedSigns[], Map<number, Queues>] = [[], new Map()];
    const take = (record: ConntrackRecord): void => {
      const { id, original, reply, unacknowledged, timeoutSeconds = 0 } = record;
      const isIn = isAccepted(record);
      const before = this.#entries.get(id);
      const socket = inner.get(innerEnds(record, isIn ? "in" : "out")) ?? guessSocket(record, isIn, before, timeouts);
      // The kernel rounds the timeout down.
      const silentMs =
        1_000 * Math.max(0, timeouts[unacknowledged ? "unacknowledged" : "established"] - timeoutSeconds - 1);
      const { unreadBytes, unsentBytes, unanswered, sends, getsRepeats } = socket;
      const [client, port] = isIn ? [original.source, original.destinationPort] : [reply.source, undefined];
      const changes = changesInContainer(before, socket, { sends, getsRepeats, isRecent: silentMs === 0, silentMs });
      entries.set(id, socket);
      signs.push({ record, id, client, port, unreadBytes, unsentBytes, unanswered, ...changes });
    };
    await eachInSlices(records, take, this.#slices);
    this.#entries = entries;
    return signs;
  }

  /** Returns the sockets of the containers that have these addresses. The key is a socket's two ends. */
  async #innerSockets(addresses: readonly IpAddress[]): Promise<ReadonlyMap<string, InnerSocket>> {
    const inner = new Map<string, InnerSocket>();
    const segments = new Map<number, SegmentCounts>();
    const read = async (pid: number): Promise<void> => {
      const [sockets, now] = await Promise.all([socketsBeside(pid, "tcp", this.#slices), segmentsBeside(pid)]);
      const before = this.#segments.get(pid) ?? now;
      segments.set(pid, now);
      // The repeats of other clients must not make a few dead ones look alive.
      const share = sockets.filter(({ unanswered }) => unanswered > 0).length / addresses.length;
      const take = (socket: ProcSocket): void => {
        const mayRepeat = share >= (socket.unanswered <= freshRetriesMax ? stalledShareMin : 0.5);
        const hints = { sends: now.sent > before.sent, getsRepeats: mayRepeat && now.repeated > before.repeated };
        inner.set(socketEnds(socket), Object.assign(socket, hints));
      };
      await eachInSlices(sockets, take, this.#slices);
    };
    await Promise.all((await this.#containers.pidsAt(new Set(addresses), this.#slices)).map(read));
    this.#segments = segments;
    return inner;
  }
}

/**
 * Estimates the socket of a server on another machine from the tracking entry. A reply that is overdue counts as one more
 * retransmission in each sample.
 */
function guessSocket(
  record: ConntrackRecord,
  isAccepted: boolean,
  before: Queues | undefined,
  timeouts: EntryTimeouts,
): InnerSocket {
  const waits = record.tcpState === "ESTABLISHED" && record.unacknowledged === (isAccepted ? "reply" : "original");
  const earlier = before?.unanswered ?? 0;
  // The limit of 2 lets the replies go through the holder, but causes no cut, because a tracking entry can't tell a stall from a
  // back-off.
  const unanswered = waits && isOverdue(record, timeouts) ? Math.min(earlier + 1, 2) : 0;
  return { unreadBytes: 0, unsentBytes: 0, unanswered, sends: true, getsRepeats: false };
}
