/** Writes the kernel's sets of the peers' flows. */

import { familyOf, type IpAddress, writeIpAddressWords } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { floatingTable } from "../../host/dataplane/floating/layout.ts";
import { peerSet } from "../../host/dataplane/floating/sets.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { commit, type ElementKeys, transactionsOf } from "../../host/kernel/nftables/set-changes.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import type { OwnerSets } from "./owner-hints.ts";

const protocolNumbers = { tcp: 6, udp: 17 } as const;
/** Protocol, client's port and port. Each field of a key takes a multiple of four bytes. */
const tailBytes = 12;
const words = new Uint32Array(4);

const ownedKeys: ElementKeys<FlowKey> = {
  bytes: ({ address }) => (familyOf(address) === 4 ? 8 : 32) + tailBytes,
  write({ address, peer, protocol, peerPort, port }, view, at, length) {
    const count = (length - tailBytes) / 8;
    let next = at;
    for (const each of [address, peer]) {
      writeIpAddressWords(each, words);
      for (let word = 4 - count; word < 4; word++, next += 4) view.setUint32(next, words[word] ?? 0);
    }
    view.setUint8(next, protocolNumbers[protocol]);
    view.setUint16(next + 4, peerPort);
    view.setUint16(next + 8, port);
  },
};

export class KernelOwnerSets implements OwnerSets, Disposable {
  readonly #resources = new DisposableStack();
  readonly #netfilter = this.#resources.use(openConntrack());
  /** This watch has no table. It only tells the other watches that these transactions are the agent's own. */
  readonly #own = this.#resources.use(new TableWatch(this.#resources.use(new Nftables()), []));
  readonly #peers: () => readonly IpAddress[];

  constructor(peers: () => readonly IpAddress[]) {
    this.#peers = peers;
  }

  change(peer: IpAddress, action: "add" | "remove", flows: readonly FlowKey[]): void {
    const tables = [floatingTable(familyOf(peer))];
    for (const transaction of transactionsOf([{ action, set: peerSet("owned", peer), flows }], () => tables, ownedKeys))
      this.#own.during(() => commit(this.#netfilter, transaction));
  }

  clear(): void {
    const commands = this.#peers().map(
      (peer) => `flush set ${floatingTable(familyOf(peer))} ${peerSet("owned", peer)}\n`,
    );
    if (commands.length === 0) return;
    const outcome = this.#own.run(commands.join(""));
    if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
