/** Reads from the kernel how the connections of an address fare. A sample reads a limited number of them. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  type FlowScope,
  isTranslated,
  observeConntrack,
  observeSocket,
} from "../../core/flow/observe.ts";
import type { SocketProgress, TranslatedEntry } from "../../core/flow/progress.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { openConntrack, streamConntrack } from "../kernel/conntrack/conntrack.ts";
import { directRouting } from "../kernel/ipvs.ts";
import { SharedListings } from "../kernel/shared-listings.ts";
import { progressStates } from "../kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";

/** Connections of each kind in a sample. */
export const sampledMax = 1_000;
/** Sockets of the address that are searched for those with an external peer. */
const socketsReadMax = 5_000;
/** Steps in which the connection table is searched for translated connections: 10,240 entries. */
const entryStepsMax = 80;
const sliceMs = 4;

export async function sampleSockets(
  own: IpAddress,
  flowScope: FlowScope,
  signal: AbortSignal,
  listings: SharedListings = new SharedListings(),
): Promise<(TcpSocket & SocketProgress)[]> {
  const found: (TcpSocket & SocketProgress)[] = [];
  let read = 0;
  const isEnough = (): boolean => found.length >= sampledMax || read >= socketsReadMax;
  const take = (row: SocketRow): void => {
    const socket = isEnough() ? undefined : row.toProgress();
    read++;
    if (socket !== undefined && observeSocket(socket, flowScope)) found.push(socket);
  };
  const steps = listings.sockets({ localAddress: own, states: progressStates, withInfo: true }, take);
  try {
    await eachInSlices(abandonable(steps, isEnough), () => undefined, { sliceMs, signal });
  } finally {
    steps.return();
  }
  return found;
}

type SampledEntry = TranslatedEntry & { readonly record: ConntrackRecord };

export async function sampleEntries(
  own: IpAddress,
  flowScope: FlowScope,
  signal: AbortSignal,
): Promise<SampledEntry[]> {
  using netlink = openConntrack();
  const found: SampledEntry[] = [];
  // This host sees no acknowledgement of such a server.
  const isDirect = directRouting();
  const take = (records: Iterable<ConntrackRecord>) => {
    for (const record of records) {
      const flow = record.tcpState === "ESTABLISHED" && isTranslated(record) && observeConntrack(record, flowScope);
      if (flow && !isDirect(record)) found.push({ record, peer: flow.direction === "in" ? "original" : "reply" });
    }
  };
  const table = streamConntrack(netlink, { protocol: "tcp", localAddress: own });
  const steps = abandonable(table, (read) => found.length >= sampledMax || read >= entryStepsMax);
  await eachInSlices(steps, take, { sliceMs, signal });
  return found;
}

/** Reads all entries of the private address, in slices. */
export async function eachEntry(
  own: IpAddress,
  visit: (record: ConntrackRecord) => void,
  signal: AbortSignal,
  protocol: ConntrackRecord["protocol"] = "tcp",
): Promise<void> {
  using netlink = openConntrack();
  const take = (records: Iterable<ConntrackRecord>) => {
    for (const record of records) visit(record);
  };
  await eachInSlices(streamConntrack(netlink, { protocol, localAddress: own }), take, { sliceMs, signal });
}

/** Does not end the listing, because that would read the rest of it. The kernel ends it when the socket is closed. */
function* abandonable<T>(listing: Iterator<T>, isEnough: (read: number) => boolean): Generator<T> {
  for (let read = 0; !isEnough(read); read++) {
    const next = listing.next();
    if (next.done === true) return;
    yield next.value;
  }
}
