/** Shared parts of the agent's rules: the desired state, indexed, and common match expressions. */

import {
  type AddressFamily,
  familyOf,
  formatPrefix,
  type IpAddress,
  isIpv4Prefix,
  isLinkScoped,
  linkScopes,
  prefixesOf,
} from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, type Link, type LinkId, servedAtPeer } from "../../../core/node/state.ts";
import { compileHooks, type HookChain, type Key, type Listed, type LookUp, listed } from "../nft/hook-chains.ts";
import {
  formatMark,
  hasMark,
  hasRole,
  keptMark,
  linkMark,
  packetMark,
  type packetRoles,
  setMark,
  setRole,
} from "../nft/mark.ts";
import { type AddressChain, type LinkChain, type RateSet, setName } from "../nft/names.ts";
import { inNoneOf, oneOf } from "../nft/one-of.ts";
import { type Pool, type Pools, pooledName } from "../nft/pools.ts";
import { type FamilyWords, familyWords } from "../nft/rule-family.ts";
import type { TableContent } from "../nft/table-update.ts";
import { probeSourceOf } from "../packets/probe-source.ts";
import { type AgentHost, absentDevice } from "./agent-host.ts";
import { idChainName, idField, type LinkTableName, withLinkTables } from "./link-tables.ts";

export type { Chain } from "../nft/table-update.ts";

/** Addresses that share their chains: see groups.ts. */
export interface Group {
  /** Part of the names of its chains. */
  readonly number: number;
  /** Everything that the members have in common, as text. */
  readonly traits: string;
  /** The addresses that the packets have at this host. */
  readonly members: readonly IpAddress[];
}

/** What the addresses and links of a state share. It depends on what the kernel had before. */
export interface Grouping {
  readonly pools: Pools;
  readonly groups: readonly Group[];
  readonly groupOf: ReadonlyMap<IpAddress, Group>;
  /** See carriers.ts. */
  readonly carriers: ReadonlyMap<LinkId, Link>;
}

/** A field of the packet, and its value in the packets of a link. */
export interface LinkKey extends Key {
  keyOf(link: Link): string;
}

export type Role = keyof typeof packetRoles;

/** A host that sends first from a UDP port from here on counts as a client, unless it has served a flow there. */
export const clientPortMin = 32_768;
export const questionPorts = `${clientPortMin}-65535`;

/**
 * How long the holder remembers a connection that an instance has opened, after the instance's last packet. `lasting` is
 * longer than the interval of TCP's keep-alive packets (two hours). `brief` applies to its handshake and its end.
 */
export const openSeconds = { lasting: 10_800, brief: 10 } as const;
/** Matches an established TCP connection. In all other states its tracking entry expires within two minutes. */
export const isLasting = "ct state established ct expiration > 120s";

/**
 * Time to live of a SYN that may open a connection at the owner. The holder decreases it by one when it forwards the
 * packet. All other packets come through a gateway and the holder, so that theirs is lower (as in RFC 5082).
 */
export const openingTtl = 255;

/** Matches the first packet of a connection, whatever other flags it has. */
export const pureSyn = "tcp flags & (fin | syn | rst | ack) == syn";
/** Matches packets that have an entry in connection tracking. The host's NAT applies only to them. */
export const isTracked = "ct state new,established,related";
/** Matches the answer to a SYN. */
export const synAck = "tcp flags & (syn | ack) == (syn | ack)";

/** The part of the state whose private addresses, links and prefixes are of one family. Undefined for IPv6 if the fabric has none. */
export function stateOfFamily(state: AgentState, family: AddressFamily): AgentState | undefined {
  const addresses = state.addresses.filter((address) => familyOf(address.private) === family);
  const links = state.links.filter((link) => familyOf(link.localPrivate) === family);
  const fabric = prefixesOf(family, state.fabric);
  if (family === 6 && fabric.length === 0) return undefined;
  return {
    ...state,
    addresses,
    links,
    ...(state.spares && { spares: state.spares.filter((own) => familyOf(own) === family) }),
    fabric,
    probeSource: probeSourceOf(family, state.probeSource) ?? state.probeSource,
  };
}

/** The part of a desired state with addresses of one family, indexed for rendering. */
export class RuleScope {
  readonly state: AgentState;
  readonly host: AgentHost;
  readonly grouping: Grouping;
  /**
   * The fabric's prefixes, as the right side of a match. For IPv6 it includes the addresses of neighbour discovery, which
   * must never enter a channel.
   */
  readonly fabric: string;
  /** Returns the match for a field whose address is not in {@link fabric}. */
  readonly outsideFabric: (field: string) => string;
  readonly family: AddressFamily;
  readonly words: FamilyWords;
  /** The links at which this host is the owner, and the others. */
  readonly ownedLinks: readonly Link[];
  readonly heldLinks: readonly Link[];
  readonly #links: ReadonlyMap<LinkId, Link>;
  readonly #addresses: ReadonlyMap<IpAddress, readonly AgentAddress[]>;
  readonly #linksAt: ReadonlyMap<IpAddress, readonly Link[]>;
  readonly #followed: ReadonlySet<LinkId>;
  /** For each address that the host has itself, a private address on the device at which its packets arrive. */
  readonly #hostAddresses: ReadonlyMap<IpAddress, IpAddress | undefined>;

  constructor(state: AgentState, host: AgentHost, grouping: Grouping) {
    this.grouping = grouping;
    this.#linksAt = Map.groupBy(state.links, ({ localPrivate }) => localPrivate);
    this.#hostAddresses = new Map([
      ...state.addresses.map((address) => [address.private, address.onHost?.hostAddress] as const),
      ...state.links.map((link) => [link.localPrivate, link.hostAddress] as const),
    ]);
    this.state = state;
    this.host = host;
    this.family = state.fabric.some((prefix) => !isIpv4Prefix(prefix)) ? 6 : 4;
    this.words = familyWords[this.family];
    const prefixes = [...state.fabric, ...(this.family === 6 ? linkScopes : [])].map(formatPrefix);
    this.fabric = oneOf(prefixes);
    this.outsideFabric = (field) => inNoneOf(field, prefixes);
    this.ownedLinks = state.links.filter(({ ownerEnd }) => ownerEnd);
    this.heldLinks = state.links.filter(({ ownerEnd }) => !ownerEnd);
    this.#links = new Map(state.links.map((link) => [link.id, link]));
    this.#addresses = Map.groupBy(state.addresses, (address) => address.private);
    this.#followed = new Set(state.addresses.flatMap((address) => address.follows.map((follow) => follow.link)));
  }

  /** One scope for each group. It has only the group's first address, which stands for the others. */
  get groups(): RuleScope[] {
    const { fabric, probeSource } = this.state;
    // Any channel can bring untracked packets.
    const host = { ...this.host, othersUntrack: this.host.othersUntrack === true || this.state.links.length > 0 };
    return this.grouping.groups.flatMap(({ members }) =>
      members.slice(0, 1).flatMap((own) => {
        const [addresses, links] = [this.addressesAt(own), this.#linksAt.get(own) ?? []];
        const alone = { fabric, probeSource, addresses, links, barriers: [] };
        return addresses.length + links.length === 0 ? [] : new RuleScope(alone, host, this.grouping);
      }),
    );
  }

  /** A table with these chains, and with the maps that they need. */
  compile(hooks: readonly HookChain[]): TableContent {
    const content = { ...compileHooks(hooks, this.host.verdictMaps), counters: [] };
    return withLinkTables(content, this.grouping.pools.all, (id) => this.linkOf(id), this.host.marks);
  }

  /**
   * Leads a packet to the rules of the address in `field`. `rulesOf` runs for one address of each group, so its rules must not
   * contain that address.
   */
  byAddress(
    name: string,
    field: string,
    addresses: readonly AgentAddress[],
    rulesOf: (address: AgentAddress) => string | readonly string[],
    condition = "",
  ): LookUp[] {
    const type = field.includes("ip6 ") ? "ipv6_addr" : "ipv4_addr";
    const identify = (address: AgentAddress): [string, IpAddress, number] => {
      const own = address.private;
      return [own, own, this.addressesAt(own).indexOf(address)];
    };
    return this.#lookUp({ name, field, type, condition }, addresses, identify, rulesOf);
  }

  /** The same for links. The links of two addresses must differ in their keys. */
  byLink(
    name: string,
    { keyOf, ...key }: LinkKey,
    links: readonly Link[],
    rulesOf: (link: Link) => string | readonly string[],
    condition = "",
  ): LookUp[] {
    const identify = (link: Link): [string, IpAddress, number] => [keyOf(link), link.localPrivate, this.#indexOf(link)];
    return this.#lookUp({ name, ...key, condition }, links, identify, rulesOf);
  }

  /** The field has the link's address at this host. */
  ownKey(field: string): LinkKey {
    return { field, type: field.includes("ip6 ") ? "ipv6_addr" : "ipv4_addr", keyOf: (link) => link.localPrivate };
  }

  /** The field has the link's address in the channel. */
  servedKey(field: string): LinkKey {
    return { ...this.ownKey(field), keyOf: servedAtPeer };
  }

  /** The mark has this role and the link's id. */
  markKey(role: Role): LinkKey {
    const { marks } = this.host;
    const keyOf = ({ id }: Link): string => formatMark(packetMark(marks, role, id));
    return { field: `meta mark & ${formatMark(marks.mask)}`, type: "mark", keyOf };
  }

  /** The mark has the link's id, with any role. */
  get idKey(): LinkKey {
    const { marks } = this.host;
    return { field: idField(marks), type: "mark", keyOf: ({ id }) => formatMark(linkMark(marks, id)) };
  }

  /** Matches the link's mark among the packets of the link's address. */
  hasMarkOf(role: Role, link: LinkId): string {
    return `${hasRole(this.host.marks, role)} ${idField(this.host.marks)} ${this.table("ids", link)}`;
  }

  /** Rules that are the same for all of these addresses. `name` is unique within the chain. */
  listed(name: string, addresses: readonly IpAddress[], rulesOf: Listed["rulesOf"]): Listed[] {
    return listed(name, this.words.addressType, addresses, rulesOf);
  }

  /** The name of a chain of the group to which the address or the link belongs. */
  chain(kind: LinkChain, of: LinkId): string;
  chain(kind: AddressChain, of: IpAddress): string;
  chain(kind: string, of: LinkId | IpAddress): string {
    const link = typeof of === "number" ? this.linkOf(of) : undefined;
    const group = this.grouping.groupOf.get(link?.localPrivate ?? (of as IpAddress));
    return `${kind}_g${group?.number}${link === undefined ? "" : `_${this.#indexOf(link)}`}`;
  }

  /** The set that has the elements for which a name of names.ts stands, with its `@`. Each key begins with the own address. */
  set(name: string): string {
    return `@${this.grouping.pools.placeOf(name)?.set ?? name}`;
  }

  /** Counts the packet. `field` has the own address; the rule ends if it has another one. */
  count(counter: string, field: string): string {
    return `${field} ${this.set(counter)}`;
  }

  /** The match of one of `rateSets`. `field` has the own address. */
  limit(kind: RateSet, link: LinkId, field: string): string {
    return `${field} ${this.set(setName.ofLink(kind, link))}`;
  }

  /** A set or map of link-tables.ts, with its `@`. */
  table(name: LinkTableName, link: LinkId): string {
    return `@${pooledName(name, this.#poolOf(link))}`;
  }

  /** The own address of the link whose id is in the mark, as the right side of a statement. */
  ownOfMark(link: LinkId): string {
    return `${idField(this.host.marks)} map ${this.table("own_of_id", link)}`;
  }

  /** The link's `peerPrivate`, as the right side of a statement. `field` has the own address; without it, the mark has the id. */
  peerOf({ id, hostAddress, peerPrivate }: Link, field?: string): string {
    if (hostAddress !== undefined) return peerPrivate;
    if (field !== undefined) return `${field} map ${this.table("peer_of_own", id)}`;
    return `${idField(this.host.marks)} map ${this.table("peer_of_id", id)}`;
  }

  /** Two rules that give a packet the mark of its link. `field` has the own address. */
  markAs(role: Role, link: LinkId, field: string): [identify: string, setRole: string] {
    return [`jump ${idChainName(this.#poolOf(link), field)}`, setRole(this.host.marks, role)];
  }

  #poolOf(id: LinkId): Pick<Pool, "number"> {
    const own = this.linkOf(id)?.localPrivate;
    return (own && this.grouping.pools.poolOf({ kind: "link", own, id })) ?? { number: 0 };
  }

  #indexOf(link: Link): number {
    return this.#linksAt.get(link.localPrivate)?.findIndex(({ id }) => id === link.id) ?? 0;
  }

  /** `identify` returns an item's key, its own address, and its place among the items of that address. */
  #lookUp<T>(
    lookUp: Omit<LookUp, "cases">,
    items: readonly T[],
    identify: (item: T) => [value: string, own: IpAddress, index: number],
    rulesOf: (item: T) => string | readonly string[],
  ): LookUp[] {
    const identified = items.map((item) => ({ item, id: identify(item) }));
    const byCase = Map.groupBy(
      Map.groupBy(identified, ({ id: [value] }) => value),
      ([, same]) =>
        same.map(({ id: [, own, index] }) => `g${this.grouping.groupOf.get(own)?.number}_${index}`).join("_"),
    );
    const cases = Array.from(byCase, ([name, values]) => ({
      name,
      values: values.map(([value]) => value),
      rules: (values[0]?.[1] ?? []).flatMap(({ item }) => rulesOf(item)),
    })).filter(({ rules }) => rules.length > 0);
    return cases.length === 0 ? [] : [{ ...lookUp, cases }];
  }

  /** Which connections the kernel tracks because of these rules. */
  get tracks(): "all" | "ports" | "nothing" {
    const ports = this.host.trackedAtRest;
    return ports === undefined ? "all" : ports.length > 0 ? "ports" : "nothing";
  }

  follows(link: Link): boolean {
    return this.#followed.has(link.id);
  }

  get followedLinks(): Link[] {
    return this.state.links.filter((link) => this.follows(link));
  }

  linkOf(id: LinkId): Link | undefined {
    return this.#links.get(id);
  }

  /** The entries with this private address. */
  addressesAt(own: IpAddress): readonly AgentAddress[] {
    return this.#addresses.get(own) ?? [];
  }

  /**
   * Whether the kernel may answer from another address of the device if a socket names none. For IPv4 it takes the source of
   * the route, or else the device's first address. For IPv6 its choice depends on the peer (RFC 6724). An address that the host
   * has lost may return beside others.
   */
  mayPreferOther(own: IpAddress): boolean {
    const device = this.deviceOf(own);
    if (this.#hostAddresses.get(own) !== undefined || device === absentDevice) return true;
    const onDevice: IpAddress[] = [];
    for (const [address, name] of this.host.deviceOf) {
      if (name === device && familyOf(address) === familyOf(own) && !isLinkScoped(address)) onDevice.push(address);
      if (onDevice.length === 2) break;
    }
    const [first, second] = onDevice;
    return second !== undefined && (first !== own || this.host.defaultSource !== own);
  }

  /** Sets the bits of baton's mask and keeps the others. */
  setMark(mark: number): string {
    return setMark(this.host.marks, mark);
  }

  /** Accepts a packet for this host, and marks it for the guard, which drops packets that no rule has accepted. */
  get keep(): string {
    return `${this.setMark(keptMark(this.host.marks))} accept`;
  }

  setConnectionMark(mark: number): string {
    return `ct mark set ct mark & ${formatMark(~this.host.marks.mask)} | ${formatMark(mark)}`;
  }

  hasMark(mark: number): string {
    return hasMark(this.host.marks, mark);
  }

  connectionHas(operator: "==" | "!=", mark: number): string {
    return `ct mark & ${formatMark(this.host.marks.mask)} ${operator} ${formatMark(mark)}`;
  }

  /** A condition that excludes the agent's own connections to other services of the cluster; may be empty. */
  get exceptControl(): string {
    const peers = (this.host.controlPeers ?? []).filter((address) => familyOf(address) === this.family);
    return peers.length === 0 ? "" : ` ${this.words.daddr} != { ${peers.join(", ")} }`;
  }

  /** Matches packets from the link's peer, identified by the tunnel device or the link-layer source address. */
  fromPeer(link: Link): string {
    const { saddr, daddr } = familyWords[familyOf(link.localPrivate)];
    if (link.kind !== "direct")
      return link.ownerEnd
        ? `${daddr} . iifname ${this.table("own_devices", link.id)}`
        : `${saddr} . iifname ${this.table("served_devices", link.id)}`;
    return `iifname "${this.deviceOf(link.localPrivate)}" ${this.hasPeerSource(link)}`;
  }

  /**
   * Matches the link-layer address that the state names for the peer, and the one that the kernel has found. The latter
   * counts only once the link is in use. Until its proof has passed, a router may have answered in the peer's place.
   */
  hasPeerSource(link: Link): string {
    const { id, peerPrivate, peerLinkAddress: named } = link;
    const found = this.host.neighbours?.get(peerPrivate) ?? named;
    const sendsThrough = ({ egress }: AgentAddress) =>
      egress.kind !== "normal" && egress.kind !== "armed" && egress.link === id;
    const hasChanged = found !== named && (this.follows(link) || this.state.addresses.some(sendsThrough));
    return `ether saddr ${hasChanged ? `{ ${named}, ${found} }` : named}`;
  }

  isOnFilteringBridge(own: IpAddress): boolean {
    const device = this.deviceOf(own);
    const bridge = this.host.filteringBridges?.find(({ name }) => name === device);
    return bridge?.families.includes(familyOf(own)) === true;
  }

  deviceOf(address: IpAddress): string {
    const device = this.host.deviceOf.get(this.#hostAddresses.get(address) ?? address);
    if (device === undefined) throw new RangeError(`no interface of this host has the address ${address}`);
    return device;
  }
}

/**
 * Keeps a flow in a set for one of {@link openSeconds}. An element keeps the timeout with which it was created, and the kernel
 * refuses a saved firewall in which one expires later than that. So every element is created with the long timeout.
 */
export function keepOpen(set: string, flow: string, seconds: number): string {
  const create = seconds < openSeconds.lasting ? `add ${set} { ${flow} timeout ${openSeconds.lasting}s } ` : "";
  return `${create}update ${set} { ${flow} timeout ${seconds}s }`;
}
