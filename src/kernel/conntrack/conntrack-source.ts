/** The event source for conntrack events in the receiving worker: subscribes to them and packs them into rows. */

import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import type { EventSource } from "../netlink/worker-protocol.ts";
import { ConntrackRowWriter } from "./conntrack-codec.ts";
import { conntrackEventFilter } from "./conntrack-filter.ts";
import type { PackedConntrackRows } from "./conntrack-row.ts";

export interface ConntrackSourceOptions {
  /** Size of the socket's receive buffer, in which the kernel queues events until they are read. */
  readonly receiveBufferBytes: number;
}

/** How long an event waits for others, because waking up for each of thousands costs more than reading them. */
const gatherMs = 5;
/** NFNLGRP_CONNTRACK_NEW, _UPDATE, _DESTROY */
const groups = [1, 2, 3];

export function openEventSource(options: ConntrackSourceOptions): EventSource<PackedConntrackRows> {
  const socket = new NetlinkSocket(netlinkFamily.netfilter, { groups });
  try {
    socket.attachFilter(conntrackEventFilter());
    socket.setReceiveBuffer(options.receiveBufferBytes);
  } catch (error) {
    socket[Symbol.dispose]();
    throw error;
  }
  const writer = new ConntrackRowWriter();
  return {
    socket,
    gatherMs,
    add: (datagram) => writer.addDatagram(datagram),
    take() {
      const records = writer.take();
      return { records, transfer: [records.bytes.buffer] };
    },
    [Symbol.dispose]: () => socket[Symbol.dispose](),
  };
}
