/** Writes the tables for balanced addresses, and reads what their rules have noted. */
import { type AddressFamily, addressFamilies, type IpAddress } from "../core/flow/address.ts";
import { balancedGuard } from "../host/dataplane/balanced/guard.ts";
import { balancedTable, type RuleLayout, type SetLayout, tunnelDevice } from "../host/dataplane/balanced/layout.ts";
import { balancedContent, handedCounter } from "../host/dataplane/balanced/ruleset.ts";
import { type NotedSet, renderElements, type WrittenSets, writtenSets } from "../host/dataplane/balanced/sets.ts";
import { familyWords } from "../host/dataplane/nft/rule-family.ts";
import {
  noObjects,
  objectsOf,
  removeTable,
  renderUpdate,
  type TableObjects,
} from "../host/dataplane/nft/table-update.ts";
import type { OuterPackets } from "../host/dataplane/nft/tunnel-filter.ts";
import { keepTunnelFilter } from "../host/kernel/devices/tunnel-filter.ts";
import { returnFreeMemory } from "../host/kernel/free-memory.ts";
import { KernelError } from "../host/kernel/kernel-error.ts";
import { viewOf } from "../host/kernel/netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { Guard } from "../host/kernel/nftables/guard.ts";
import { listObjects, readCounters } from "../host/kernel/nftables/nft-objects.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { type SetElement, streamSetElements } from "../host/kernel/nftables/set-elements.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";
import { addressFromRaw } from "../host/kernel/routing/rtnetlink.ts";

/** A kernel that lacks an expression answers ENOENT, and nft then quotes the rule. */
export function explainRefusal(family: AddressFamily, message: string): string {
  const lacksDup = /^.*No such file or directory\n.*\bdup to /.test(message);
  return lacksDup ? `the kernel lacks the module nft_dup_ipv${family}\n${message}` : `nftables refused: ${message}`;
}

export class BalancedTables implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #netfilter = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter));
  readonly #nftables = this.#resources.use(new Nftables());
  readonly #guard = this.#resources.use(new Guard());
  readonly #watch = this.#resources.use(new TableWatch(this.#nftables, addressFamilies.map(balancedTable)));
  readonly #written = new Map<AddressFamily, { objects: TableObjects; sets: WrittenSets }>();
  /** The families that have a table. At first these are the tables of an earlier agent. */
  families: readonly AddressFamily[] = this.#listFamilies();
  /** Why the kernel has refused the guard table. The other tables work without it. */
  guardRefusal: string | undefined;

  /** Changes each table in one transaction, and keeps what its rules have noted. @throws Error with nft's message */
  write(families: readonly AddressFamily[], layout: RuleLayout & SetLayout): void {
    this.isDamaged();
    this.keepOnly(families);
    for (const family of families) {
      const table = balancedTable(family);
      const words = familyWords[family];
      const before = this.#written.get(family);
      const sets = writtenSets(words, layout);
      const content = balancedContent(words, layout, sets);
      const render = (objects: TableObjects): string =>
        renderUpdate(table, content, objects) + renderElements(table, sets, before?.sets);
      this.#written.delete(family);
      let outcome = this.#watch.run(render(before?.objects ?? listObjects(this.#netfilter, table)));
      // Another version may have defined a set differently.
      if (!outcome.ok && before === undefined) outcome = this.#watch.run(removeTable(table) + render(noObjects));
      if (!outcome.ok) {
        // The guard would drop new UDP flows for as long as the kernel refuses the rules.
        this.#guard.set(undefined);
        this.families = this.#listFamilies();
        throw new Error(explainRefusal(family, outcome.message));
      }
      this.#written.set(family, { objects: objectsOf(content), sets });
    }
    this.guardRefusal = this.#guard.set(balancedGuard(families, layout));
    this.#watch.accept();
    returnFreeMemory();
  }

  /** Adds the rules and deletes them in one transaction, so no packet meets them. Call it only without tables. @throws Error */
  tryRules(families: readonly AddressFamily[], layout: RuleLayout): void {
    const none = new Set<IpAddress>();
    const empty = { ports: [], uplinks: [], peers: [], claimants: new Map(), dead: none, skipped: none, claimed: none };
    for (const family of families) {
      const table = balancedTable(family);
      const words = familyWords[family];
      const content = balancedContent(words, layout, writtenSets(words, empty));
      const outcome = this.#watch.run(
        removeTable(table) + renderUpdate(table, content, noObjects) + removeTable(table),
      );
      if (!outcome.ok) throw new Error(explainRefusal(family, outcome.message));
    }
  }

  /** Opens the tunnel to the peers, for the families that have a table. @throws Error */
  filterTunnel(routes: NetlinkSocket, outer: OuterPackets): void {
    const { families } = this;
    const tunnels = families.length === 0 ? [] : [{ device: tunnelDevice, families, outer }];
    keepTunnelFilter({ routes, netfilter: this.#netfilter }, "services", tunnels);
  }

  keepOnly(families: readonly AddressFamily[]): void {
    for (const family of this.families.filter((each) => !families.includes(each))) {
      this.#guard.set(undefined);
      this.#watch.during(() => this.#nftables.apply(removeTable(balancedTable(family))));
      this.#written.delete(family);
    }
    this.families = families;
  }

  /** Whether another program has changed the rules. The next write restores them. */
  isDamaged(): boolean {
    const isDamaged = this.#watch.hasChanged();
    if (isDamaged) this.#written.clear();
    return isDamaged;
  }

  flush(...sets: readonly NotedSet[]): void {
    for (const family of this.families)
      this.#watch.run(sets.map((set) => `flush set ${balancedTable(family)} ${set}\n`).join(""));
  }

  /** Returns no elements for a set that does not exist. */
  elements(set: string, families: readonly AddressFamily[] = this.families): SetElement[] {
    return families.flatMap((family) => {
      try {
        return Array.from(streamSetElements(this.#netfilter, balancedTable(family), set), (each) => ({
          ...each,
          key: each.key.slice(),
        }));
      } catch (error) {
        if (error instanceof KernelError && error.errno === "ENOENT") return [];
        throw error;
      }
    });
  }

  addresses(set: "used" | "unclaimed", withinMs: number = Number.POSITIVE_INFINITY): Set<IpAddress> {
    return new Set(this.elements(set).flatMap(({ key, ageMs }) => (ageMs <= withinMs && addressFromRaw(key)) || []));
  }

  peerIds(set: "beating" | "dead", withinMs: number = Number.POSITIVE_INFINITY): Set<number> {
    return new Set(
      this.elements(set, [4]).flatMap(({ key, ageMs }) => (ageMs <= withinMs ? viewOf(key).getUint32(0, true) : [])),
    );
  }

  handedPackets(): number {
    const counters = this.families.map((family) => readCounters(this.#netfilter, balancedTable(family)));
    return counters.reduce((sum, each) => sum + Number(each.get(handedCounter)?.packets ?? 0), 0);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #listFamilies(): AddressFamily[] {
    return addressFamilies.filter((family) => listObjects(this.#netfilter, balancedTable(family)).chains.length > 0);
  }
}
