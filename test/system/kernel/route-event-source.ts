/** An event source for the receiving worker: the types of rtnetlink's route events, by name. */
import { decodeMessages } from "../../../src/kernel/netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../../../src/kernel/netlink/netlink.ts";
import type { EventSource } from "../../../src/kernel/netlink/worker-protocol.ts";

const ipv4RouteGroup = 7;

export interface RouteEventOptions {
  readonly receiveBufferBytes: number;
  readonly group?: number;
}

export function openEventSource(options: RouteEventOptions): EventSource<readonly string[]> {
  const socket = new NetlinkSocket(netlinkFamily.route, { groups: [options.group ?? ipv4RouteGroup] });
  socket.setReceiveBuffer(options.receiveBufferBytes);
  let types: string[] = [];
  return {
    socket,
    add(datagram) {
      for (const { type } of decodeMessages(datagram) ?? []) types.push(type === 24 ? "new" : "deleted");
    },
    take() {
      const taken = types;
      types = [];
      return { records: taken, transfer: [] };
    },
    [Symbol.dispose]: () => socket[Symbol.dispose](),
  };
}
