/**
 * The guard, which other programs can't remove (see guard-table.ts). Without the main table a holder would refuse the
 * packets of its peers' connections. The guard drops refusals that the main table has not marked, and unmarked datagrams
 * of the flows that a peer has confirmed. It exists only while connections may be followed.
 */
import { type AddressFamily, addressFamilies, familyOf } from "../../../core/flow/address.ts";
import { flowsMax } from "../nft/kernel-set.ts";
import { formatMark, keptMark } from "../nft/mark.ts";
import { oneOf } from "../nft/one-of.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import { type FloatingLayout, floatingTable, ofFamily } from "./layout.ts";
import { hops } from "./reports.ts";
import { carries, fromPeer } from "./scope.ts";

export const refusalsChain = "refusals";
const confirmedMs = 30_000;

export function floatingGuard({ addresses, peers, marks, isFollowing }: FloatingLayout): string {
  const unmarked = `meta mark & ${formatMark(keptMark(marks))} == 0`;
  // A table for both families would have to test the family of each packet.
  const commands = addressFamilies.flatMap((family) => {
    const words = familyWords[family];
    const table = `${floatingTable(family)}_guard`;
    const own = ofFamily(addresses, family).map(({ address }) => address);
    const add = `add table ${table} { flags owner; }`;
    if (own.length === 0 || !isFollowing) return [];
    const { saddr, daddr, ttl, addressType } = words;
    const datagram = `${carries(words, "udp")} ${daddr} ${oneOf(own)}`;
    const client = `${saddr} . udp sport . udp dport`;
    return [
      add,
      `add set ${table} confirmed { type ${addressType} . inet_service . inet_service; size ${flowsMax}; flags dynamic,timeout; }`,
      `add chain ${table} prerouting { type filter hook prerouting priority mangle - 1; policy accept; }`,
      ...peers
        .filter(({ address }) => familyOf(address) === family)
        .map(
          (peer) =>
            `add rule ${table} prerouting ${ttl} ${hops.delivered} ${fromPeer(peer)} ${datagram} update @confirmed { ${client} timeout ${confirmedMs}ms }`,
        ),
      `add chain ${table} input { type filter hook input priority mangle - 1; policy accept; }`,
      `add rule ${table} input meta mark 0 ${datagram} ${client} @confirmed drop`,
      `add chain ${table} postrouting { type filter hook postrouting priority srcnat + 30; policy accept; }`,
      ...refusals(words).map(
        (refusal) => `add rule ${table} postrouting ${refusal} ${words.saddr} ${oneOf(own)} ${unmarked} drop`,
      ),
    ];
  });
  return `${commands.join("\n")}\n`;
}

/**
 * Lets the family's refusals pass the guard. A table that was saved at rest lacks this rule, so loading it during a drain
 * resets nobody.
 */
export function allowRefusals({ marks, isFollowing }: FloatingLayout, family: AddressFamily): string {
  const allow = `meta mark set meta mark | ${formatMark(keptMark(marks))}`;
  return isFollowing ? `add rule ${floatingTable(family)} ${refusalsChain} ${allow}\n` : "";
}

export function refusals(words: FamilyWords): string[] {
  const { icmp } = words;
  return [
    `${carries(words, "tcp")} tcp flags & rst == rst`,
    `${carries(words, icmp)} ${icmp} type destination-unreachable`,
  ];
}
