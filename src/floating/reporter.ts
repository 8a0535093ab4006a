/** Sends reports and source tests to the peers. The network may refuse a packet, which the missing answer shows. */

import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type FloatingLayout, type Peer, peerSet, sharedWith } from "../host/dataplane/floating/layout.ts";
import { buildReport, buildSourceTest, type Role } from "../host/dataplane/floating/reports.ts";
import { detourMark, relayedReplyMark } from "../host/dataplane/nft/mark.ts";
import { RawIpSocket } from "../host/kernel/sockets/raw-socket.ts";
import type { Census } from "./census.ts";

export class Reporter implements Disposable {
  readonly #socket = new RawIpSocket();
  readonly #census: Pick<Census, "addressesIn">;

  constructor(census: Pick<Census, "addressesIn">) {
    this.#census = census;
  }

  /** Each peer also gets one report of full size. */
  send(layout: FloatingLayout, addresses: readonly IpAddress[], roleOf: (address: IpAddress) => Role): void {
    const wanted = new Set(addresses);
    for (const peer of layout.peers) {
      const shared = sharedWith(peer.address, layout.addresses).filter((address) => wanted.has(address));
      const mark = peer.tunnel === undefined ? 0 : detourMark(layout.marks, peer.index);
      for (const [at, address] of [...shared, ...shared.slice(0, 1)].entries()) {
        const report = { address, role: roleOf(address), isFullSize: at === shared.length };
        this.#socket.send(buildReport(report, peer), peer.address, mark);
      }
      const held = shared.filter((address) => roleOf(address) === "holder");
      // This mark keeps a packet out of the tunnel.
      for (const address of this.#heldByBoth(peer, held))
        this.#socket.send(buildSourceTest(address, peer), peer.address, relayedReplyMark(layout.marks));
    }
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }

  /** Only for such addresses can a host not tell from its role whether the routers take its replies. */
  #heldByBoth({ address: peer, returnPath }: Peer, held: readonly IpAddress[]): IpAddress[] {
    if (returnPath !== "channel" || held.length === 0) return [];
    const holding = this.#census.addressesIn(familyOf(peer), peerSet("holding", peer));
    return held.filter((address) => holding?.has(address));
  }
}
