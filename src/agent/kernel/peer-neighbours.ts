/**
 * The link-layer addresses that this host's kernel has found for the other ends of direct channels. By them the rules
 * recognise a peer whose address has changed, as in the failover of a bond, without a coordinator.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { type Link, localEndOf } from "../../core/node/state.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { forgetNeighbour, listNeighbours } from "../../host/kernel/routing/neighbour.ts";
import type { NetworkListing } from "./host-network.ts";

export class PeerNeighbours {
  readonly #routes: NetlinkSocket;
  #links: readonly Link[] = [];
  #found: ReadonlyMap<IpAddress, string> = new Map();
  #silent: ReadonlySet<IpAddress> = new Set();

  constructor(routes: NetlinkSocket) {
    this.#routes = routes;
  }

  /** By the peer's private address. A peer keeps its last link-layer address while the kernel has none. */
  get found(): ReadonlyMap<IpAddress, string> {
    return this.#found;
  }

  /**
   * The holders' addresses that the kernel has asked for in vain. One stays until it answers, also if the kernel forgets its entry.
   * Empty if none answers, so that each is tried again.
   */
  get silent(): ReadonlySet<IpAddress> {
    return this.#silent;
  }

  /**
   * Takes the links of a new state. If a coordinator names another link-layer address than before, the peer may not have
   * announced it, so the kernel has to ask again, also for a tunnel. Unchanged links cause no request, so that a switch
   * does not wait.
   */
  watch(links: readonly Link[], network: NetworkListing): void {
    const before = new Map(this.#links.map(({ peerPrivate, peerLinkAddress }) => [peerPrivate, peerLinkAddress]));
    this.#links = links;
    const changed = links.filter((link) => before.get(link.peerPrivate) !== link.peerLinkAddress);
    if (changed.length === 0) return;
    this.read(network);
    for (const link of changed) {
      const { peerPrivate: address, peerLinkAddress } = link;
      const device = network.deviceOf.get(localEndOf(link));
      if (device !== undefined && before.has(address) && this.#found.get(address) !== peerLinkAddress)
        forgetNeighbour(this.#routes, { device, address });
    }
  }

  /** @throws KernelError */
  read({ devices, deviceOf }: NetworkListing): void {
    const names = new Map(devices.map(({ index, name }) => [index, name]));
    const direct = this.#links.filter(({ kind }) => kind === "direct");
    const listed = direct.length === 0 ? [] : listNeighbours(this.#routes);
    const known = new Map(listed.map((entry) => [`${names.get(entry.device)} ${entry.address}`, entry.linkAddress]));
    const entryOf = (link: Link): string | undefined =>
      known.get(`${deviceOf.get(localEndOf(link))} ${link.peerPrivate}`);
    const owned = direct.filter(({ ownerEnd }) => ownerEnd);
    const silent = owned.filter((link) => (this.#silent.has(link.peerPrivate) ? !entryOf(link) : entryOf(link) === ""));
    this.#silent = new Set(silent.length === owned.length ? [] : silent.map(({ peerPrivate }) => peerPrivate));
    this.#found = new Map(
      direct.flatMap((link) => {
        const { peerPrivate } = link;
        const linkAddress = entryOf(link) || this.#found.get(peerPrivate);
        return linkAddress === undefined ? [] : [[peerPrivate, linkAddress]];
      }),
    );
  }
}
