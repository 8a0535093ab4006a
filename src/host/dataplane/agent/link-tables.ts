/**
 * The sets and maps from which a group's rules take what differs between its links, and the chains that put a link's id into the
 * mark. Each pool of links has its own, so an address occurs in each at most once. A table gets only those that its rules name.
 */
import { type Link, servedAtPeer } from "../../../core/node/state.ts";
import { classOfMark, formatMark, idMarkBits, idMaskOf, linkMark, type MarkLayout, packetMark } from "../nft/mark.ts";
import { channelDeviceName, ofLinksSize } from "../nft/names.ts";
import { type Pool, pooledName } from "../nft/pools.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import type { Chain, Elements, TableContent } from "../nft/table-update.ts";

interface LinkTable {
  definition(words: FamilyWords): string;
  /** Undefined: the link has none. */
  element(link: Link, marks: MarkLayout): readonly [key: string, value?: string] | undefined;
}

const addressMap = ({ addressType }: FamilyWords): string => `type ${addressType} : ${addressType}`;
const markMap = ({ addressType }: FamilyWords): string => `type mark : ${addressType}`;
const withPort = ({ addressType }: FamilyWords): string => `type ${addressType} . inet_service`;
const idOf = ({ id }: Link, marks: MarkLayout): string => formatMark(linkMark(marks, id));

/** `own` is the link's address at this host, `served` its address in the channel, and `id` its bits of the mark. */
const linkTables = {
  id_of_own: {
    definition: ({ addressType }) => `type ${addressType} : mark`,
    element: (link, marks) => [link.localPrivate, idOf(link, marks)],
  },
  own_of_id: { definition: markMap, element: (link, marks) => [idOf(link, marks), link.localPrivate] },
  peer_of_id: { definition: markMap, element: (link, marks) => [idOf(link, marks), link.peerPrivate] },
  peer_of_own: { definition: addressMap, element: (link) => [link.localPrivate, link.peerPrivate] },
  /** Holder: only for a peer's address that one link has. */
  own_of_peer: {
    definition: addressMap,
    element: (link) => (link.ownerEnd ? undefined : [link.peerPrivate, link.localPrivate]),
  },
  /** Holder. An owner's link of the same pool may have the same address in its channel. */
  own_of_served: {
    definition: addressMap,
    element: (link) => (link.ownerEnd ? undefined : [servedAtPeer(link), link.localPrivate]),
  },
  /** The port of a proof is the link's id. */
  own_proofs: { definition: withPort, element: (link) => [`${link.localPrivate} . ${link.id}`] },
  served_proofs: { definition: withPort, element: (link) => [`${servedAtPeer(link)} . ${link.id}`] },
  peer_proofs: { definition: withPort, element: (link) => [`${link.peerPrivate} . ${link.id}`] },
  own_pairs: {
    definition: ({ addressType }) => `type ${addressType} . ${addressType}`,
    element: ({ localPrivate }) => [`${localPrivate} . ${localPrivate}`],
  },
  ids: { definition: () => "type mark", element: (link, marks) => [idOf(link, marks)] },
  opening_class_of_id: {
    definition: () => "type mark : classid",
    element: (link, marks) => [idOf(link, marks), classOfMark(marks, packetMark(marks, "opening", link.id))],
  },
  own_devices: {
    definition: ({ addressType }) => `type ${addressType} . ifname`,
    element: (link) => [`${link.localPrivate} . "${channelDeviceName(link)}"`],
  },
  served_devices: {
    definition: ({ addressType }) => `type ${addressType} . ifname`,
    element: (link) => [`${servedAtPeer(link)} . "${channelDeviceName(link)}"`],
  },
} as const satisfies Record<string, LinkTable>;

export type LinkTableName = keyof typeof linkTables | `id_bit_${number}`;

const bitTables = idMarkBits.map((bit): [string, LinkTable] => [
  `id_bit_${bit}`,
  {
    definition: ({ addressType }) => `type ${addressType}`,
    element: ({ id, localPrivate }) => ((id & bit) === 0 ? undefined : [localPrivate]),
  },
]);

const ownFields = ({ saddr, daddr }: FamilyWords): string[] => [
  saddr,
  daddr,
  `ct original ${daddr}`,
  `ct reply ${daddr}`,
];

/** The chain that replaces baton's bits of the mark by the id of the link whose address is in the field. */
export function idChainName(pool: Pick<Pool, "number">, field: string): string {
  return pooledName(`id_of_${field.replaceAll(" ", "_")}`, pool);
}

/** nft 1.0 can't combine a map's value with the host's bits of the mark. If the host uses any, each bit of the id needs a rule. */
function idChain(pool: Pool, field: string, marks: MarkLayout): Chain {
  const rules = [
    `meta mark & ${formatMark(~marks.mask)} == 0 meta mark set ${field} map @${pooledName("id_of_own", pool)} return`,
    `meta mark set meta mark & ${formatMark(~marks.mask)}`,
    ...idMarkBits.map(
      (bit) =>
        `${field} @${pooledName(`id_bit_${bit}`, pool)} meta mark set meta mark | ${formatMark(linkMark(marks, bit))}`,
    ),
  ];
  return { name: idChainName(pool, field), rules };
}

/** The key of the maps whose names end with `of_id`. */
export function idField(marks: MarkLayout): string {
  return `meta mark & ${formatMark(idMaskOf(marks))}`;
}

/** Adds the chains, sets and maps that the table's rules name. */
export function withLinkTables(
  content: TableContent,
  pools: readonly Pool[],
  linkOf: (id: number) => Link | undefined,
  marks: MarkLayout,
): TableContent {
  const wordsIn = (chains: readonly Chain[]): Set<string> =>
    new Set(chains.flatMap(({ rules }) => rules.join(" ").split(" ")));
  const ofLinks = pools.filter(({ kind }) => kind === "link");
  const named = wordsIn(content.chains);
  const idChains = ofLinks
    .flatMap((pool) => ownFields(familyWords[pool.family]).map((field) => idChain(pool, field, marks)))
    .filter(({ name }) => named.has(name));
  const used = new Set([...named, ...wordsIn(idChains)]);
  const sets = new Map(content.sets);
  const elements = new Map<string, Elements>(content.elements);
  for (const pool of ofLinks) {
    const links = [...pool.members.values()].flatMap((id) => linkOf(id) ?? []);
    for (const [kind, table] of [...Object.entries<LinkTable>(linkTables), ...bitTables]) {
      const name = pooledName(kind, pool);
      if (!used.has(`@${name}`)) continue;
      const own = links.map((link) => table.element(link, marks)).filter((element) => element !== undefined);
      sets.set(name, `${table.definition(familyWords[pool.family])}; ${ofLinksSize}`);
      elements.set(name, new Map(own.map(([key, value]) => [key, value])));
    }
  }
  return { ...content, chains: [...content.chains, ...idChains], sets, elements };
}
