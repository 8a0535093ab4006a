/** Lists this host's tracking entries, TCP sockets and listeners on demand, and adds or removes single ones. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  createFlowScope,
  isAssured,
  isEndedConnection,
  isTranslated,
  type SocketEnds,
} from "../../core/flow/observe.ts";
import { entryOfSocket } from "../../core/flow/socket-entries.ts";
import type { AgentState } from "../../core/node/state.ts";
import { SocketResets } from "../../host/connections/socket-reset.ts";
import {
  conntrackUsage,
  createConntrack,
  deleteConntrack,
  dumpConntrack,
  entryTimeouts,
  openConntrack,
} from "../../host/kernel/conntrack/conntrack.ts";
import { KernelListing } from "../../host/kernel/conntrack/listing.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";
import { listTcpListeners, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { Listings, ListingVisitor } from "./listings.ts";

export class HostListings implements Listings, Disposable {
  readonly #resources = new DisposableStack();
  readonly #conntrack = this.#resources.use(openConntrack());
  readonly #sockets = this.#resources.use(openSockDiag());
  readonly #resets = this.#resources.use(new SocketResets(this.#sockets));
  readonly #shared = new SharedListings();
  readonly #listing = this.#resources.use(new KernelListing());

  /** For {@link sockets} and {@link sweepEntries}. Dispose of it within the same turn of the event loop. */
  share(addresses: readonly IpAddress[]): Disposable {
    return this.#shared.share(addresses);
  }

  walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    return this.#listing.walk(local, {
      notableMark: visitor.notableMark,
      connections(rows) {
        for (const record of rows) visitor.connection(record);
      },
      sockets(sockets) {
        for (const socket of sockets) visitor.socket(socket);
      },
    });
  }

  sockets(local: IpAddress): readonly TcpSocket[] {
    const sockets: TcpSocket[] = [];
    Array.from(this.#shared.sockets({ localAddress: local }, (row) => sockets.push(row.toSocket())));
    return sockets;
  }

  connections(local: IpAddress): readonly ConntrackRecord[] {
    return [...dumpConntrack(this.#conntrack, { localAddress: local })];
  }

  /** Deletes the tracking entries of TCP connections that have ended. Returns the clients' open ones that this host translates. */
  sweepEntries(local: IpAddress): SocketEnds[] {
    if (conntrackUsage()?.count === 0) return [];
    const translated: SocketEnds[] = [];
    const steps = [...this.#shared.entries(this.#conntrack, { protocol: "tcp", localAddress: local })];
    for (const record of steps.flatMap((rows) => [...rows])) {
      const { source: remote, sourcePort: remotePort, destination, destinationPort: localPort } = record.original;
      if (isEndedConnection(record)) deleteConntrack(this.#conntrack, record);
      else if (destination === local && isAssured(record) && isTranslated(record))
        translated.push({ local, localPort, remote, remotePort });
    }
    return translated;
  }

  /** Deletes the tracking entries of all other TCP connections. A listing that is asked for later runs afterwards. */
  forgetOpen(): Promise<void> {
    return this.#listing.walk(undefined, {
      connections: (rows) => {
        for (const record of rows)
          if (record.protocol === "tcp" && !isEndedConnection(record)) deleteConntrack(this.#conntrack, record);
      },
      sockets: () => undefined,
    });
  }

  /** Adds tracking entries for the open TCP connections of the state's addresses. Existing entries stay as they are. */
  enterOpen({ addresses, fabric }: AgentState): Promise<void> {
    const flowScope = createFlowScope(
      new Map(
        addresses.map((address) => [address.private, { address: address.address, generation: address.generation }]),
      ),
      fabric,
    );
    const listenerPorts = new Set(listTcpListeners(this.#sockets).map(({ localPort }) => localPort));
    const timeoutSeconds = entryTimeouts().established;
    return this.#listing.walk(undefined, {
      connections: () => undefined,
      sockets: (sockets) => {
        for (const socket of sockets) {
          const entry = entryOfSocket(socket, flowScope, listenerPorts);
          if (entry !== undefined) createConntrack(this.#conntrack, { ...entry, mark: 0, timeoutSeconds });
        }
      },
    });
  }

  /** For each address, the ports with a listener bound to exactly that address. */
  boundPorts(): ReadonlyMap<IpAddress, readonly number[]> {
    const listeners = listTcpListeners(this.#sockets).sort((left, right) => left.localPort - right.localPort);
    const groups = [...Map.groupBy(listeners, ({ local }) => local)];
    return new Map(groups.map(([local, group]) => [local, [...new Set(group.map(({ localPort }) => localPort))]]));
  }

  /** Resets a connection. False if it no longer existed. @throws Error if the kernel does not support it */
  destroy(socket: TcpSocket): boolean {
    const outcome = this.#resets.reset(socket);
    if (outcome === "unsupported")
      throw new Error("this kernel can't reset connections: it was built without CONFIG_INET_DIAG_DESTROY");
    return outcome === "destroyed";
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
