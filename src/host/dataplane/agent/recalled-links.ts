/**
 * Remembers which of the host's addresses its NAT gives to a container for a destination. Before the NAT, no field of a
 * connection's first packet shows that address.
 *
 * A map would do, but nft 1.0 can't list a rule that fills one as JSON. So each bit of a link's id has a set, with the pairs of
 * container and destination whose link has that bit. The sets outlive the links. A rule that recalls an id therefore borrows the
 * packet's source field for the link's address, and confirms the result in a set of that address.
 */

import type { LinkId } from "../../../core/node/state.ts";
import { formatMark, idMarkBits, linkMark } from "../nft/mark.ts";
import { divertedSet, hostWideDefinitionOf, recalledBitSet } from "../nft/names.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { TableContent } from "../nft/table-update.ts";
import { type Chain, pureSyn, type RuleScope } from "./rule-scope.ts";

/** The container and the destination of a connection's first packet. */
export function pairOf({ saddr, daddr }: FamilyWords): string {
  return `ct original ${saddr} . ${daddr}`;
}

const bitSet = (words: FamilyWords, bit: number): string => words.named(`${recalledBitSet.name}_${bit}`);

/** Notes the link for the pair of a packet that has the own address as its source. */
export function rememberChain(scope: RuleScope, link: LinkId): Chain {
  const { words } = scope;
  const rules = idMarkBits.flatMap((bit) => {
    const withBit = scope.table(`id_bit_${bit}`, link);
    const element = `@${bitSet(words, bit)} { ${pairOf(words)} }`;
    return [`${words.saddr} ${withBit} update ${element}`, `${words.saddr} != ${withBit} delete ${element}`];
  });
  return { name: scope.chain("remember_link", link), rules };
}

/** The end of a rule that adds the remembered id to a mark that has none. */
export function recallLink({ words }: RuleScope): string {
  return `jump ${words.named("recall_link")}`;
}

/** Gives the packet the own address of the link in its mark as the source, until {@link restoreSource}. */
export function borrowSource(scope: RuleScope, link: LinkId): string {
  return `${scope.words.saddr} set ${scope.ownOfMark(link)}`;
}

export function restoreSource({ words: { saddr } }: RuleScope): string {
  return `${saddr} set ct original ${saddr}`;
}

/** The chain and the sets that all addresses of these scopes share, for each family. */
export function recallContent(scopes: readonly RuleScope[]): Pick<TableContent, "chains" | "sets"> {
  const ofFamilies = [...new Map(scopes.map((scope) => [scope.family, scope])).values()];
  const sets = ofFamilies.flatMap(({ words }) => [
    ...idMarkBits.map((bit) => [bitSet(words, bit), hostWideDefinitionOf(recalledBitSet, words)] as const),
    [words.named(divertedSet.name), hostWideDefinitionOf(divertedSet, words)] as const,
  ]);
  return { chains: ofFamilies.map(recallChain), sets: new Map(sets) };
}

function recallChain({ words, host }: RuleScope): Chain {
  const rules = [
    "meta l4proto != { tcp, udp } return",
    `${pureSyn.replace("==", "!=")} return`,
    ...idMarkBits.map(
      (bit) =>
        `${pairOf(words)} @${bitSet(words, bit)} meta mark set meta mark | ${formatMark(linkMark(host.marks, bit))}`,
    ),
  ];
  return { name: words.named("recall_link"), rules };
}
