/** Says which sets each address and link of a state needs, and defines the sets of the pools (nft/pools.ts). */
import {
  type AgentAddress,
  type AgentState,
  hasSwitched,
  type Link,
  type LinkId,
  servedAtPeer,
} from "../../../core/node/state.ts";
import { definitionOf, membersSet, type PoolKind, poolKinds } from "../nft/names.ts";
import { type Member, type Pools, pooledName } from "../nft/pools.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { Elements, TableContent } from "../nft/table-update.ts";
import { awaitedFlip, oldPathLink } from "./edge-rules.ts";
import { candidatesOf, isDrainingRelay, shareOf } from "./new-flows.ts";
import { decidesOthers } from "./other-protocols.ts";
import { isShared } from "./port-clashes.ts";

/** The ids of the members. See {@link Member.id}. */
type Ids<T> = (item: T) => readonly LinkId[] | LinkId | false | undefined;

/** An armed source gets its sets already, so that the switch does not wait for them. */
const ownerLink = ({ egress }: AgentAddress): LinkId | undefined =>
  hasSwitched(egress) || egress.kind === "relayed" || egress.kind === "armed" ? egress.link : undefined;
const sharesClients = (address: AgentAddress): boolean => shareOf(address)?.graceMs !== undefined;

const ofAddresses: Partial<Record<PoolKind, Ids<AgentAddress>>> = {
  address: () => 0,
  shared: (address) => (isShared(address) || address.egress.kind === "armed") && 0,
  own_clients: (address) => (isDrainingRelay(address) || sharesClients(address)) && 0,
  draining_relay: (address) => isDrainingRelay(address) && 0,
  client_share: (address) => sharesClients(address) && 0,
  other_protocols: (address) => decidesOthers(address) && 0,
  relay_offers: (address) => candidatesOf(address).includes("relay") && 0,
  answers: ({ compared }) => !!compared && Number(compared),
  follow: ({ follows }) => follows.map(({ link }) => link),
  affinity: ({ follows }) =>
    follows.flatMap(({ link, clientAffinityMs }) => (clientAffinityMs === undefined ? [] : link)),
  offers: (address) => candidatesOf(address).flatMap((to) => (to === "relay" ? [] : to.link)),
  flip: awaitedFlip,
  old_path: oldPathLink,
  owner: ownerLink,
  cutting_owner: (address) => address.cuts && ownerLink(address),
};

const ofLinks: Partial<Record<PoolKind, Ids<Link>>> = {
  link: ({ id }) => id,
  dead_owner: ({ id, ownerDead }) => ownerDead && id,
  answering_owner: ({ id, ownerEnd, returnPath }) => ownerEnd && returnPath === "direct" && id,
};

export function membersOf({ addresses, links }: AgentState): Member[] {
  const peers = new Map(links.map(({ id, peer }) => [id, peer]));
  const members: Member[] = [];
  const add = <T>(table: Partial<Record<PoolKind, Ids<T>>>, items: readonly T[], ownOf: (item: T) => Member["own"]) => {
    for (const [kind, idsOf] of Object.entries(table) as [PoolKind, Ids<T>][])
      for (const item of items)
        for (const id of [idsOf(item)].flat()) {
          if (id === false || id === undefined) continue;
          const peer = poolKinds[kind].of === "link" ? peers.get(id) : undefined;
          members.push({ kind, own: ownOf(item), id, ...(peer !== undefined && { peer }) });
        }
  };
  add(ofAddresses, addresses, (address) => address.private);
  add(ofLinks, links, (link) => link.localPrivate);
  for (const link of links) {
    const key = link.ownerEnd ? link.localPrivate : servedAtPeer(link);
    members.push({ kind: "onward", own: link.localPrivate, key, id: link.id, peer: link.peer });
  }
  return members;
}

/** The pools' sets. The list of each pool's members is for the next process, and a counter counts only if its element exists. */
export function poolContent({ all }: Pools): Required<Pick<TableContent, "sets" | "elements">> {
  const sets = new Map<string, string>();
  const elements = new Map<string, Elements>();
  for (const pool of all) {
    const words = familyWords[pool.family];
    const list = pooledName(`${membersSet.name}_${pool.kind}`, pool);
    sets.set(list, definitionOf(membersSet, words));
    elements.set(list, new Map(Array.from(pool.members, ([own, id]) => [`${own} . ${id}`, undefined])));
    const addresses: Elements = new Map(Array.from(pool.members.keys(), (own) => [own, undefined]));
    for (const kind of poolKinds[pool.kind].sets) {
      sets.set(pooledName(kind.name, pool), definitionOf(kind, words));
      if (kind.key.length === 0) elements.set(pooledName(kind.name, pool), addresses);
    }
  }
  return { sets, elements };
}
