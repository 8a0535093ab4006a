/** Keeps the tables for floating addresses in the kernel. */

import { type AddressFamily, addressFamilies, familyOf, type IpAddress } from "../core/flow/address.ts";
import { fastPathRules, fastTable } from "../host/dataplane/floating/fast-path.ts";
import { allowRefusals, floatingGuard, refusalsChain } from "../host/dataplane/floating/guard.ts";
import {
  type FloatingLayout,
  familiesOf,
  floatingTable,
  ofFamily,
  type Peer,
  partOf,
  sharedWith,
} from "../host/dataplane/floating/layout.ts";
import { floatingRules } from "../host/dataplane/floating/ruleset.ts";
import {
  clientsSet,
  type PeerSet,
  peerSet,
  restingSet,
  sharedDevicesSet,
  timeoutOf,
  udpSet,
} from "../host/dataplane/floating/sets.ts";
import { gateTableName, removeGate } from "../host/dataplane/nft/boot-gate.ts";
import { kindOfSet, objectsOf, renderUpdate, type TableObjects } from "../host/dataplane/nft/table-update.ts";
import { waitForGracePeriod } from "../host/kernel/grace-period.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { Guard } from "../host/kernel/nftables/guard.ts";
import { listObjects } from "../host/kernel/nftables/nft-objects.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";
import type { BusyPeer } from "./busy-peers.ts";
import type { UdpFlow } from "./kernel-reader.ts";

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
  /** What this process has last written. */
  #written = new Map<AddressFamily, TableObjects>();
  #resting: readonly IpAddress[] = [];
  #clients: string | undefined;
  /** The sets of clients from which the commands in `#clients` were made. */
  #counted: readonly (ReadonlySet<IpAddress> | undefined)[] = [];

  constructor(netfilter: NetlinkSocket, opensGate: boolean) {
    this.#opensGate = opensGate;
    this.#netfilter = netfilter;
  }

  /** `damaged`: another program has changed baton's tables, or has loaded the boot gate. `disturbed`: it has changed only others. */
  check(): "damaged" | "disturbed" | "quiet" {
    if (this.#watch.hasChanged()) return "damaged";
    if (!this.#watch.wasDisturbed) return "quiet";
    return this.#opensGate && this.#nftables.hasTable(gateTableName) ? "damaged" : "disturbed";
  }

  /** See {@link TableWatch.isInDoubt}. */
  get isInDoubt(): boolean {
    return this.#watch.isInDoubt;
  }

  /**
   * Writes all rules, and removes the boot gate. Sets keep their elements. The set of UDP flows gets `flows`, even if it exists:
   * a firewall that restarts may remove it again just before. Returns why the kernel has refused the guard, if it has.
   * @throws Error with nft's message
   */
  restore(layout: FloatingLayout, flows: readonly UdpFlow[], busy: readonly BusyPeer[] = []): string | undefined {
    const unguarded = this.#setGuard(layout);
    const refill = familiesOf(layout.addresses).map((family) => {
      const own = flows.filter(({ address }) => familyOf(address) === family);
      return addElements(
        family,
        udpSet,
        own.map((flow) => `${udpElement(flow)} timeout ${layout.udpIdleMs}ms`),
      );
    });
    this.#written.clear();
    this.#write(layout, refill.join("") + rememberPeers(layout, busy) + (this.#opensGate ? removeGate : ""));
    // A packet that has arrived without the table may be refused when the table is back. The guard must still drop that refusal.
    if (layout.isFollowing) waitForGracePeriod();
    // It fails if another program has removed the table again. The next check then finds the table damaged.
    const refusals = setRefusals(layout);
    if (refusals === "" || this.#watch.run(refusals).ok) this.#watch.accept();
    else this.#watch.rewritten();
    this.#clients = undefined;
    return unguarded;
  }

  /** Like {@link restore}, for tables that no other program has changed. It writes only the chains that differ. */
  update(layout: FloatingLayout): string | undefined {
    // The guard drops all refusals unless the table allows them.
    const hasNewRest = layout.resting?.some((address) => !this.#resting.includes(address));
    if (!layout.isFollowing || hasNewRest) this.#setGuard(layout);
    this.#write(layout, setRefusals(layout));
    const unguarded = this.#setGuard(layout);
    this.#watch.acceptPart();
    return unguarded;
  }

  /** Names the clients whose new connections stay at this host. */
  setClients(
    { addresses }: FloatingLayout,
    clientsOf: (address: IpAddress) => ReadonlySet<IpAddress> | undefined,
  ): void {
    const sticky = addresses.filter(({ affinity }) => affinity === "client");
    const counted = sticky.map(({ address }) => clientsOf(address));
    const isKnown =
      counted.length === this.#counted.length && counted.every((clients, index) => clients === this.#counted[index]);
    if (sticky.length === 0 || (isKnown && this.#clients !== undefined)) return;
    const commands = familiesOf(addresses).map((family) => {
      const elements = ofFamily(sticky, family).flatMap(({ address }) =>
        [...(clientsOf(address) ?? [])].sort().map((client) => `${address} . ${client}`),
      );
      return `flush set ${floatingTable(family)} ${clientsSet}\n${addElements(family, clientsSet, elements)}`;
    });
    if (commands.join("") !== this.#clients) this.#commit(commands.join(""));
    this.#counted = counted;
    this.#clients = commands.join("");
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

  #setGuard(layout: FloatingLayout): string | undefined {
    return this.#guard.set(floatingGuard(partOf(layout, "followed")));
  }

  /** Another version may have defined a set differently. Only such a set is replaced, because the others hold the UDP flows. */
  #write(layout: FloatingLayout, further: string): void {
    try {
      this.#update(layout, "", further);
    } catch (error) {
      const removal = familiesOf(layout.addresses)
        .map((family) => this.#removalOfConflicts(layout, family))
        .join("");
      if (removal === "") throw error;
      this.#update(layout, removal, further);
    }
  }

  /** Returns the commands that delete the sets whose definition in the kernel differs, and the rules that may use them. */
  #removalOfConflicts(layout: FloatingLayout, family: AddressFamily): string {
    const table = floatingTable(family);
    const present = listObjects(this.#netfilter, table).sets;
    const sets = [...floatingRules(layout, family).sets]
      .filter(([name]) => present.includes(name))
      .map(([name, definition]) => ({ set: `${kindOfSet(definition)} ${table} ${name}`, definition }));
    if (sets.length === 0) return "";
    const outcome = this.#watch.run(sets.map(({ set, definition }) => `add ${set} { ${definition}; }\n`).join(""));
    if (outcome.ok) return "";
    // nft quotes each refused command below its error.
    const conflicts = sets.filter(({ set }) => outcome.message.includes(`File exists\nadd ${set} `));
    const deletions = conflicts.map(({ set }) => `delete ${set}\n`);
    return deletions.length === 0 ? "" : `flush table ${table}\n${deletions.join("")}`;
  }

  #update(layout: FloatingLayout, first: string, further: string): void {
    const written = new Map<AddressFamily, TableObjects>();
    const devices = layout.sharedDevices.map((name) => `"${name}"`);
    const commands = addressFamilies.map((family) => {
      if (!familiesOf(layout.addresses).includes(family)) return removeTable(family);
      const table = floatingTable(family);
      const content = floatingRules(layout, family);
      const present = this.#written.get(family) ?? listObjects(this.#netfilter, table);
      written.set(family, objectsOf(content));
      const resting = layout.resting?.filter((address) => familyOf(address) === family) ?? [];
      return [
        renderUpdate(table, content, present),
        addElements(family, sharedDevicesSet, devices),
        `flush set ${table} ${restingSet}\n`,
        addElements(family, restingSet, resting),
      ].join("");
    });
    this.#written.clear();
    this.#commit(first + commands.join("") + further);
    this.#written = written;
    this.#resting = layout.resting ?? [];
    this.#fastPeers = undefined;
  }

  #commit(commands: string): void {
    if (commands === "") return;
    const outcome = this.#watch.run(commands);
    if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

function addElements(family: AddressFamily, set: string, elements: readonly string[]): string {
  return elements.length === 0 ? "" : `add element ${floatingTable(family)} ${set} { ${elements.join(", ")} }\n`;
}

/** With empty sets, the rules would act as if no agent ran, and would not wait for a peer that is restoring its rules too. */
function rememberPeers(layout: FloatingLayout, busy: readonly BusyPeer[]): string {
  const { addresses, peers } = partOf(layout, "followed");
  const add = (kind: PeerSet, peer: IpAddress, noted: readonly IpAddress[]): string =>
    addElements(
      familyOf(peer),
      peerSet(kind, peer),
      noted.map((address) => `${address} timeout ${timeoutOf(kind)}ms`),
    );
  const commands = peers.flatMap(({ address: peer }) => [
    add("asking", peer, sharedWith(peer, addresses)),
    add(
      "known",
      peer,
      busy.flatMap((each) => (each.peer.address === peer ? each.address : [])),
    ),
  ]);
  return commands.join("");
}

function setRefusals(layout: FloatingLayout): string {
  return familiesOf(partOf(layout, "followed").addresses)
    .map((family) => `flush chain ${floatingTable(family)} ${refusalsChain}\n${allowRefusals(layout, family)}`)
    .join("");
}
