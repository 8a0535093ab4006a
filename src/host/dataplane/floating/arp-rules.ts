/**
 * The rules that keep a host from naming an address in ARP requests after another host has announced it. Neighbours would send
 * to the old holder again. The rules change no request before that announcement, and they need no agent.
 */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { oneOf } from "../nft/one-of.ts";

export const arpTable = "arp baton_senders";
/** The addresses that another host has announced. */
export const announcedSet = "announced";
export const removeArpTable: string = `add table ${arpTable}\ndelete table ${arpTable}\n`;

export interface AddressedDevice {
  readonly name: string;
  readonly addresses: readonly { readonly address: IpAddress; readonly prefixLength: number }[];
}

/** Replaces the table. Like the kernel, the rules prefer a sender in the neighbour's network. */
export function arpRules(
  held: readonly IpAddress[],
  floating: readonly IpAddress[],
  devices: readonly AddressedDevice[],
): string {
  if (held.length === 0) return removeArpTable;
  const senders = devices.flatMap(({ name, addresses }) => {
    const own = addresses.filter(
      ({ address }) => name !== "lo" && familyOf(address) === 4 && !floating.includes(address),
    );
    return [
      ...own.map(({ address, prefixLength }) => `arp daddr ip ${address}/${prefixLength} arp saddr ip set ${address}`),
      ...own.slice(0, 1).map(({ address }) => `arp saddr ip set ${address}`),
    ].map((rule) => `oifname "${name}" ${rule} accept`);
  });
  return `${removeArpTable}table ${arpTable} {
    set ${announcedSet} { type ipv4_addr; size 1024; flags dynamic,timeout; }
    chain input {
      type filter hook input priority filter;
      arp saddr ip ${oneOf(held)} update @${announcedSet} { arp saddr ip timeout 1d }
    }
    chain output {
      type filter hook output priority filter;
      arp saddr ip != @${announcedSet} accept
      arp operation reply delete @${announcedSet} { arp saddr ip } accept
      ${senders.join("\n")}
    }
  }\n`;
}
