/** Subscribes to the events of TCP and UDP entries in the network namespace. */
import { type EventHandlers, EventReader } from "../netlink/event-reader.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { ConntrackRowWriter } from "./conntrack-codec.ts";
import { conntrackEventFilter } from "./conntrack-filter.ts";
import { ConntrackRows } from "./conntrack-row.ts";

/** Has room for about 60,000 events while the agent can't read. */
export const conntrackReceiveBufferBytes = 32 * 1024 * 1024;
/** NFNLGRP_CONNTRACK_NEW, _UPDATE, _DESTROY */
const groups = [1, 2, 3];

/** `handle` must look at {@link ConntrackRows.malformed}. */
export interface ConntrackEventsStart extends EventHandlers<ConntrackRows> {
  readonly receiveBufferBytes?: number;
}

/**
 * With the kernel's default (net.netfilter.nf_conntrack_events=2), an entry that was created without a subscriber never
 * causes an event, not even when it ends. List the entries after subscribing, and set the sysctl to 1 if subscribers
 * may restart.
 * @throws KernelError without CAP_NET_ADMIN, or if the kernel does not support ctnetlink
 */
export function subscribeConntrack(start: ConntrackEventsStart): EventReader<ConntrackRows> {
  using onFailure = new DisposableStack();
  const socket = onFailure.use(new NetlinkSocket(netlinkFamily.netfilter, { groups }));
  socket.attachFilter(conntrackEventFilter());
  socket.setReceiveBuffer(start.receiveBufferBytes ?? conntrackReceiveBufferBytes);
  onFailure.move();
  const writer = new ConntrackRowWriter();
  const source = {
    socket,
    add: (datagram: Uint8Array) => writer.addDatagram(datagram),
    take: () => new ConntrackRows(writer.take()),
    [Symbol.dispose]: () => socket[Symbol.dispose](),
  };
  return new EventReader(source, start);
}
