/** Keeps the ARP rules for the IPv4 addresses that this host holds. They apply from a move until the agent sets `arp_announce`. */
import type { IpAddress } from "../core/flow/address.ts";
import { type AddressedDevice, announcedSet, arpRules, arpTable } from "../host/dataplane/floating/arp-rules.ts";
import { KernelError } from "../host/kernel/kernel-error.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { streamSetElements } from "../host/kernel/nftables/set-elements.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";

/** In a move, both hosts may have the address for this long. */
const overlapMs = 3_000;

export class ArpSenders {
  readonly #netfilter: NetlinkSocket;
  #written: string | undefined;
  #isRefused = false;

  constructor(netfilter: NetlinkSocket) {
    this.#netfilter = netfilter;
  }

  /** Also forgets announcements of addresses that have stayed here. A kernel without the family `arp` does without the rules. */
  set(held: readonly IpAddress[], floating: readonly IpAddress[], devices: readonly AddressedDevice[]): void {
    const commands = arpRules(held, floating, devices);
    const isSame = commands === this.#written;
    if (isSame && this.#isRefused) return;
    const stale = this.#countStale();
    if (held.length === 0 ? stale === undefined : isSame && stale === 0) return;
    using nftables = new Nftables();
    this.#isRefused = !TableWatch.own(() => nftables.run(commands)).ok;
    this.#written = commands;
  }

  /** Counts the announcements that are older than {@link overlapMs}. Undefined if the kernel lacks the table. */
  #countStale(): number | undefined {
    try {
      return [...streamSetElements(this.#netfilter, arpTable, announcedSet)].filter(({ ageMs }) => ageMs > overlapMs)
        .length;
    } catch (error) {
      if (error instanceof KernelError) return undefined;
      throw error;
    }
  }
}
