/**
 * The guard, which other programs can't remove (see guard-table.ts). Without the main table a holder would refuse the
 * packets of its peers' connections. The guard drops refusals that the main table has not marked. It exists only while
 * connections may be followed.
 */
import { type AddressFamily, addressFamilies } from "../../../core/flow/address.ts";
import { formatMark, keptMark } from "../nft/mark.ts";
import { oneOf } from "../nft/one-of.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import { type FloatingLayout, floatingTable, ofFamily } from "./layout.ts";
import { carries } from "./scope.ts";

export const refusalsChain = "refusals";

export function floatingGuard({ addresses, marks, isFollowing }: FloatingLayout): string {
  const unmarked = `meta mark & ${formatMark(keptMark(marks))} == 0`;
  // A table for both families would have to test the family of each packet.
  const commands = addressFamilies.flatMap((family) => {
    const words = familyWords[family];
    const table = `${floatingTable(family)}_guard`;
    const own = ofFamily(addresses, family).map(({ address }) => address);
    const add = `add table ${table} { flags owner; }`;
    if (own.length === 0 || !isFollowing) return [add, `delete table ${table}`];
    return [
      add,
      `add chain ${table} postrouting { type filter hook postrouting priority srcnat + 30; policy accept; }`,
      `flush chain ${table} postrouting`,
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
