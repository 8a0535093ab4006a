/**
 * Affinity at a relay, and at the target of a share: keeps the kernel's set of clients that have flows at this host.
 *
 * The set is filled from this host's TCP sockets at the flip, so that the flip waits for no tracker. A watch of this host's
 * flows then adds the clients of containers and of UDP, and removes clients that have left.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { WatchEvent } from "../../cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { isSelected } from "../../core/flow/port.ts";
import type { AgentAddress, Link } from "../../core/node/state.ts";
import { addClients, expireClients } from "../../host/dataplane/agent/elements.ts";
import { ownClientsMs } from "../../host/dataplane/agent/new-flows.ts";
import { setName } from "../../host/dataplane/nft/names.ts";
import { type FlowWatcher, keepWatching } from "./flow-watch.ts";
import { FollowedClients } from "./followed-clients.ts";
import type { OwnConnectionsParts } from "./own-connections.ts";

export interface RelayClientsParts extends FlowWatcher, Pick<OwnConnectionsParts, "kernel" | "sockets"> {
  readonly instance: string;
}

/** Time that the watch has to confirm a client that only a socket has shown. */
const unconfirmedMs = 5_000;

export class RelayClients implements Disposable {
  readonly #parts: RelayClientsParts;
  /** By private address. */
  readonly #watches = new Map<IpAddress, AbortController>();

  constructor(parts: RelayClientsParts) {
    this.#parts = parts;
  }

  /** The kernel's sets must exist. */
  sync(addresses: readonly AgentAddress[], links: readonly Link[]): void {
    const wanted = addresses.filter((address) => ownClientsMs(address) !== undefined);
    for (const [own, stop] of this.#watches) {
      if (wanted.some((address) => address.private === own)) continue;
      stop.abort();
      this.#watches.delete(own);
    }
    for (const address of wanted) if (!this.#watches.has(address.private)) this.#begin(address, links);
  }

  /** Called when the kernel has lost the sets. */
  forget(): void {
    this.sync([], []);
  }

  [Symbol.dispose](): void {
    this.forget();
  }

  #begin(address: AgentAddress, links: readonly Link[]): void {
    const { kernel, sockets, instance } = this.#parts;
    const graceMs = ownClientsMs(address) ?? 0;
    const set = setName.ofAddress("own_clients", address.private);
    const moves = (port: number): boolean => isSelected(address.moving, "tcp", port);
    const open = sockets(address.private).filter((socket) => socket.state !== "TIME_WAIT" && moves(socket.localPort));
    const present = [...new Set(open.map(({ remote }) => remote))];
    const seconds = Math.ceil(Math.max(graceMs, unconfirmedMs) / 1_000);
    kernel.changeElements([expireClients(set, present, seconds), addClients(set, [address.private])]);
    const udp = links.find(({ localPrivate }) => localPrivate === address.private)?.udp;
    const clients = new FollowedClients(set, { graceMs, moving: address.moving, udp });
    const stop = new AbortController();
    this.#watches.set(address.private, stop);
    const take = async ({ flows }: WatchEvent): Promise<void> => {
      stop.signal.throwIfAborted();
      kernel.changeElements(clients.change(flows));
      await nextTurn();
    };
    void keepWatching(this.#parts, { address: address.address, owner: instance, atLeast: [] }, take, stop.signal);
  }
}
