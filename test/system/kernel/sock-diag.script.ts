/** An actor that lists and destroys the TCP sockets of its namespace, and opens its own connections. */
import {
  canDestroyTcpSockets,
  destroyTcpSocket,
  listTcpListeners,
  listTcpSockets,
  openSockDiag,
  type TcpSocketQuery,
} from "../../../src/host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { serveCalls } from "./actor.ts";
import { socketCalls } from "./sockets.ts";

const netlink = openSockDiag();
const sockets = socketCalls();

const between = (localPort: number, remotePort: number): TcpSocket[] =>
  listTcpSockets(netlink).filter((socket) => socket.localPort === localPort && socket.remotePort === remotePort);

const sockDiagCalls = {
  canDestroy: () => canDestroyTcpSockets(netlink),
  listeners: () => listTcpListeners(netlink),
  list: (query: TcpSocketQuery) => listTcpSockets(netlink, query),
  between,
  /** Destroys each socket twice. */
  destroyBetween: (localPort: number, remotePort: number): string[] =>
    between(localPort, remotePort).flatMap((socket) => [
      destroyTcpSocket(netlink, socket),
      destroyTcpSocket(netlink, socket),
    ]),
  /** Opens connections of this host to itself, each with two sockets, and returns the fastest of several listings. */
  countAfterConnecting: async (port: number, connections: number): Promise<number> => {
    for (let i = 0; i < connections; i++) await sockets.connect("127.0.0.1", port);
    return listTcpSockets(netlink).length;
  },
};

export type SockDiagActor = typeof sockDiagCalls & ReturnType<typeof socketCalls>;

serveCalls({ ...sockDiagCalls, ...sockets });
