/** Keeps the tables for floating addresses in the kernel. */

import { type AddressFamily, addressFamilies, familyOf } from "../core/flow/address.ts";
import { fastPathRules, fastTable } from "../host/dataplane/floating/fast-path.ts";
import {
  type FloatingLayout,
  familiesOf,
  floatingTable,
  type Peer,
  udpSet,
} from "../host/dataplane/floating/layout.ts";
import { allowRefusals, floatingGuard, floatingRules } from "../host/dataplane/floating/ruleset.ts";
import { gateTableName, removeGate } from "../host/dataplane/nft/boot-gate.ts";
import { renderUpdate } from "../host/dataplane/nft/table-update.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { hasTable } from "../host/kernel/nftables/fence-table.ts";
import { Guard } from "../host/kernel/nftables/guard.ts";
import { listObjects } from "../host/kernel/nftables/nft-objects.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";
import type { UdpFlow } from "./census.ts";

export function removeTable(family: AddressFamily): string {
  return `add table ${floatingTable(family)}\ndelete table ${floatingTable(family)}\n`;
}

/** An element of the set of UDP flows. */
export function udpElement({ address, client, clientPort, port }: UdpFlow): string {
  return `${address} . ${client} . ${clientPort} . ${port}`;
}

export class FloatingTables implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #nftables = this.#resources.use(new Nftables());
  readonly #guard = this.#resources.use(new Guard());
  readonly #watch = this.#resources.use(
    new TableWatch(this.#nftables, [...addressFamilies.map(floatingTable), fastTable]),
  );
  readonly #netfilter: NetlinkSocket;
  readonly #opensGate: boolean;
  /** The peers for which the fast path was last written or refused; undefined if it must be written again. */
  #fastPeers: string | undefined;

  constructor(netfilter: NetlinkSocket, opensGate: boolean) {
    this.#opensGate = opensGate;
    this.#netfilter = netfilter;
  }

  /** `damaged`: another program has changed baton's tables, or has loaded the boot gate. `disturbed`: it has changed only others. */
  check(): "damaged" | "disturbed" | "quiet" {
    if (this.#watch.hasChanged()) return "damaged";
    if (!this.#watch.wasDisturbed) return "quiet";
    return this.#opensGate && hasTable(this.#nftables, gateTableName) ? "damaged" : "disturbed";
  }

  /**
   * Writes the rules in one transaction, which also removes the boot gate, and then allows refusals. Sets keep their elements.
   * The set of UDP flows gets `flows`, even if it exists: a firewall that restarts may remove it again just before.
   * Returns why the kernel has refused the guard, if it has.
   * @throws Error with nft's message
   */
  write(layout: FloatingLayout, flows: readonly UdpFlow[]): string | undefined {
    const unguarded = this.#watch.during(() => this.#guard.set(floatingGuard(layout)));
    const commands = addressFamilies.map((family) => {
      if (!familiesOf(layout.addresses).includes(family)) return removeTable(family);
      const table = floatingTable(family);
      const present = listObjects(this.#netfilter, table);
      const lost = flows.filter(({ address }) => familyOf(address) === family);
      const elements = lost.map((flow) => `${udpElement(flow)} timeout ${layout.udpIdleMs}ms`);
      const refill = lost.length === 0 ? "" : `add element ${table} ${udpSet} { ${elements.join(", ")} }\n`;
      return renderUpdate(table, floatingRules(layout, family), present) + refill;
    });
    this.#commit(commands.join("") + (this.#opensGate ? removeGate : ""));
    for (const family of familiesOf(layout.addresses)) this.#commit(allowRefusals(layout, family));
    this.#watch.accept();
    this.#fastPeers = undefined;
    return unguarded;
  }

  /**
   * Opens the fast path to these peers and closes it to others. It has its own transaction, because the other rules work
   * without it. Returns why the kernel has refused it, if it has just now.
   */
  setFastPath(layout: FloatingLayout, peers: readonly Peer[]): string | undefined {
    const wanted = peers.map(({ address }) => address).join();
    if (wanted === this.#fastPeers) return undefined;
    this.#fastPeers = wanted;
    const content = fastPathRules(layout, peers);
    const outcome = this.#watch.run(renderUpdate(fastTable, content, listObjects(this.#netfilter, fastTable)));
    if (!outcome.ok) return peers.length > 0 ? outcome.message : undefined;
    this.#watch.acceptPart();
    return undefined;
  }

  #commit(commands: string): void {
    const outcome = this.#watch.run(commands);
    if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
