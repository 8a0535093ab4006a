/**
 * Keeps in the kernel's sets what belongs to this host, whatever packets arrive: connections that existed before it
 * started to follow another owner, and ports with a listener of its own.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { SocketEnds, SocketRecord } from "../../core/flow/observe.ts";
import type { AgentAddress, AgentState } from "../../core/node/state.ts";
import type { ElementChange } from "../../host/dataplane/agent/elements.ts";
import { keepSockets, type SetChange } from "../../host/dataplane/agent/flow-sets.ts";
import { setName } from "../../host/dataplane/nft/names.ts";
import type { PooledSets } from "../kernel/pooled-sets.ts";

export interface OwnConnectionsParts {
  readonly kernel: Pick<PooledSets, "changeSets" | "changeElements" | "keysOf">;
  /** For each address, the ports with a listener bound to exactly that address. */
  boundPorts(): ReadonlyMap<IpAddress, readonly number[]>;
  /** Lets these addresses share the listings of the next two. */
  share?(addresses: readonly IpAddress[]): Disposable;
  /** Connections of this address, with any peer. */
  sockets(address: IpAddress): readonly SocketRecord[];
  /** Deletes the tracking entries of this address's TCP connections that have ended. Returns the open translated ones. */
  sweepEntries(address: IpAddress): readonly SocketEnds[];
}

export class OwnConnections {
  readonly #parts: OwnConnectionsParts;
  /** The ports written last, by private address. */
  readonly #bound = new Map<IpAddress, string>();

  constructor(parts: OwnConnectionsParts) {
    this.#parts = parts;
  }

  /**
   * Records the existing connections as this host's own, even if the kernel drops their tracking entries later.
   *
   * A client may have reused the ports of an ended connection at the owner. The old tracking entry would claim the new
   * connection's packets (decision rule 6), so it is deleted. A relay needs no deletion: it has seen every SYN.
   */
  keep(addresses: readonly AgentAddress[]): void {
    if (addresses.length === 0) return;
    using _ = this.#parts.share?.(addresses.map((address) => address.private));
    this.#parts.kernel.changeSets(addresses.flatMap((address) => this.#changesOf(address)));
  }

  #changesOf(address: AgentAddress): SetChange[] {
    const isHolder = address.follows.length > 0 && address.egress.kind !== "relay";
    const translated = isHolder ? this.#parts.sweepEntries(address.private) : [];
    const sockets = this.#parts.sockets(address.private).filter((socket) => socket.state !== "TIME_WAIT");
    const lists = translated.length === 0 ? [sockets] : [sockets, translated];
    return address.follows.flatMap(({ link }) => lists.map((ends) => keepSockets(link, ends)));
  }

  /** Updates the kernel's sets of ports that have a listener. */
  syncBoundPorts(state: AgentState): void {
    const addresses = new Set(state.addresses.map((address) => address.private));
    for (const own of this.#bound.keys()) if (!addresses.has(own)) this.#bound.delete(own);
    if (addresses.size === 0) return;
    const ports = this.#parts.boundPorts();
    const changed = [...addresses]
      .map((own) => [own, ports.get(own) ?? []] as const)
      .filter(([own, wanted]) => this.#bound.get(own) !== wanted.join());
    const changes = changed.flatMap(([own, wanted]) => this.#boundChanges(own, wanted));
    if (changes.length > 0) this.#parts.kernel.changeElements(changes);
    for (const [own, wanted] of changed) this.#bound.set(own, wanted.join());
  }

  #boundChanges(own: IpAddress, wanted: readonly number[]): ElementChange[] {
    const set = setName.ofAddress("bound", own);
    const present = this.#parts.kernel.keysOf(set).map(([high = 0, low = 0]) => (high << 8) | low);
    return [
      { action: "remove", set, keys: present },
      { action: "put", set, keys: wanted },
    ];
  }

  /** Called when the kernel has lost the sets. */
  forget(): void {
    this.#bound.clear();
  }
}
