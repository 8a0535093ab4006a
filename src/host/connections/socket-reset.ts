/** Resets sockets so that the kernel's event tells the cut from a reset by one of the ends, whichever process cuts. */
import { closeConntrack, conntrackUsage, openConntrack } from "../kernel/conntrack/conntrack.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { canDestroyTcpSockets, type DestroyOutcome, destroyTcpSocket } from "../kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";

export class SocketResets implements Disposable {
  readonly #diag: NetlinkSocket;
  readonly #conntrack: NetlinkSocket | undefined;

  constructor(diag: NetlinkSocket) {
    this.#diag = diag;
    this.#conntrack = conntrackUsage() !== undefined && canDestroyTcpSockets(diag) ? openConntrack() : undefined;
  }

  reset(socket: TcpSocket): DestroyOutcome {
    const { local: source, localPort: sourcePort, remote: destination, remotePort: destinationPort } = socket;
    // The kernel finds an entry by the ends of either direction.
    const original = { source, sourcePort, destination, destinationPort };
    try {
      if (this.#conntrack !== undefined) closeConntrack(this.#conntrack, { protocol: "tcp", original });
    } catch {
      // The cut matters more than the cause in its event.
    }
    return destroyTcpSocket(this.#diag, socket);
  }

  [Symbol.dispose](): void {
    this.#conntrack?.[Symbol.dispose]();
  }
}
