/**
 * Renders the list of new-flows.ts, with one row of a table for each kind of entry.
 *
 * Most entries are rules in the chain `new_*` for TCP, or at the end of the chain `udp_unknown_*`. Two kinds need another
 * place, where the order of the list still holds. Ports that stay come before everything, because the owners' sets have
 * flows of all ports. A port counts as unserved only after the host's own NAT, which may lead to a backend.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import type { AgentAddress, Follow, Link, LinkId } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { hasRole } from "../nft/mark.ts";
import { counterName, ownSynSeconds, setName } from "../nft/names.ts";
import { forStayingPorts } from "../nft/port-rules.ts";
import { askedPort, followedPorts } from "./followed-ports.ts";
import {
  type Candidate,
  candidatesOf,
  holderBehind,
  isDrainingRelay,
  type NewFlowEntry,
  newFlowList,
} from "./new-flows.ts";
import { offerChain, offerChainName, refusalChains, translatedOfferChains } from "./offer-rules.ts";
import { forVirtualServices } from "./passing-host.ts";
import { type Chain, openingTtl, pureSyn, type RuleScope } from "./rule-scope.ts";
import { shareRules } from "./share-rules.ts";

/**
 * The rules of each place get only external packets for their address.
 *
 * - `first`: every packet, before the sets of followed flows
 * - `tcp`: a SYN that belongs to no known connection
 * - `udp`: a datagram that belongs to no known flow
 * - `other`: a packet of another protocol
 * - `translated`: the SYN of a connection that the host's NAT has not translated
 * - `tcpAfterNat`, `udpAfterNat`: when the host's NAT has translated the destination or has not; see {@link newFlowsAfterNat}
 */
export type NewFlowPlace = "first" | Protocol | "other" | "translated" | `${Protocol}AfterNat`;

type Renderer<Entry> = (scope: RuleScope, address: AgentAddress, entry: Entry) => string[];
type Renderers = {
  readonly [Kind in NewFlowEntry["kind"]]: Partial<
    Record<NewFlowPlace, Renderer<Extract<NewFlowEntry, { kind: Kind }>>>
  >;
};

/** Unlike `wildcard`, this also matches sockets in TIME_WAIT. */
const hasSocket = "socket transparent { 0, 1 }";

const renderers: Renderers = {
  "staying-ports": {
    first: (scope, address) => forStayingPorts(address, "", scope.keep),
    translated: (_scope, address) => forStayingPorts(address, "", "accept"),
  },
  "own-clients": {
    ...offering((scope, address, _entry, protocol) =>
      ownClients(scope, address).map((client) => `${client} jump ${offerChainName(scope, address, "relay", protocol)}`),
    ),
    other: (scope, address) => ownClients(scope, address).map((client) => `${client} ${scope.keep}`),
  },
  clients: {
    ...offering((scope, address, { to }, protocol) => [
      `${clientsOf(scope, to)} jump ${offerChainName(scope, address, to, protocol)}`,
    ]),
    other: (scope, _address, { to }) => [`${clientsOf(scope, to)} ${passOn(scope, to.link)}`],
  },
  share: {
    ...offering((scope, address, entry, protocol) =>
      shareRules(scope, address, entry, protocol, `jump ${offerChainName(scope, address, entry.to, protocol)}`),
    ),
    other: (scope, address, { to, ...entry }) =>
      shareRules(scope, address, entry, "other", to === "relay" ? scope.keep : passOn(scope, to.link)),
  },
  "refused-ports": {
    ...offering((scope, address, { to }, protocol) =>
      listeners(scope, address.private, protocol).flatMap((listens) => [
        `${listens} jump ${offerChainName(scope, address, to, protocol)}`,
        `${listens} ${scope.keep}`,
      ]),
    ),
    tcpAfterNat: (scope, _address, { to }) => offerTranslated(scope, to, "tcp", `${pureSyn} `),
    udpAfterNat: (scope, _address, { to }) => {
      const ports = followedPorts(scope, to.link, askedPort);
      return ports === undefined ? [] : offerTranslated(scope, to, "udp", `meta l4proto udp ${ports}`);
    },
  },
  "unserved-ports": {
    udpAfterNat: (scope, address, { to: { link } }) => {
      const { daddr } = scope.words;
      const count = scope.count(counterName("unknown", link), daddr);
      return [
        "ct status seen-reply,dnat accept",
        ...listeners(scope, address.private, "udp").map((listens) => `${listens} accept`),
        `${scope.limit("unheard_rate", link, daddr)} ${count} goto ${scope.chain("unserved_link", link)}`,
      ];
    },
    translated: (scope, address, { to: { link } }) => {
      const { daddr, ttl, flowIn } = scope.words;
      const forget = `delete ${scope.set(setName.ofLink("own_syn", link))} { ${flowIn} }`;
      return [
        ...listeners(scope, address.private, "tcp").map((listens) => `${listens} accept`),
        `${hasRole(scope.host.marks, "opening")} accept`,
        `${scope.limit("unserved_rate", link, daddr)} accept`,
        `${forget} ${ttl} set ${openingTtl} goto ${scope.chain("unserved_link", link)}`,
      ];
    },
  },
  all: {
    tcp: (scope, address, { to }) => toHolder(scope, address, to, "tcp"),
    udp: (scope, address, { to }) => toHolder(scope, address, to, "udp"),
  },
};

/** The list that applies at each place. Ports that stay are the same for TCP and UDP. */
const listAt: Record<NewFlowPlace, Protocol | "other"> = {
  first: "tcp",
  tcp: "tcp",
  udp: "udp",
  other: "other",
  translated: "tcp",
  tcpAfterNat: "tcp",
  udpAfterNat: "udp",
};

export function newFlowRules(scope: RuleScope, address: AgentAddress, place: NewFlowPlace): string[] {
  const list = newFlowList(address, listAt[place]);
  // The rules of `staying-ports` only protect those of later entries there.
  if (place === "translated" && !list.some(({ kind }) => kind === "unserved-ports")) return [];
  return list.flatMap((entry) => {
    const render = renderers[entry.kind][place] as Renderer<NewFlowEntry> | undefined;
    return render?.(scope, address, entry) ?? [];
  });
}

/** Prerouting, after the host's NAT. Only the mark names the address of a packet that a relay passes on. */
export function newFlowsAfterNat(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const rulesOf = (address: AgentAddress): string[] =>
    protocols.flatMap((protocol) => newFlowRules(scope, address, `${protocol}AfterNat`));
  const ofRelay = ({ id, localPrivate }: Link): string[] =>
    scope.addressesAt(localPrivate).flatMap((address) => (holderBehind(address)?.link === id ? rulesOf(address) : []));
  const relayed = scope.followedLinks.filter((link) => scope.addressesAt(link.localPrivate).some(isDrainingRelay));
  const held = scope.state.addresses.filter((address) => holderBehind(address) === undefined);
  const isUndecided = `meta l4proto udp ${scope.hasMark(0)} ${scope.outsideFabric(saddr)}`;
  return [
    ...scope.byLink("offered", scope.markKey("opening"), relayed, ofRelay, "ct status dnat"),
    ...scope.byAddress("unheard", daddr, held, rulesOf, isUndecided),
  ];
}

/** Marks a packet for a port at which nothing listens here. */
export function unservedChain(scope: RuleScope, { id }: Link): Chain {
  return {
    name: scope.chain("unserved_link", id),
    rules: [...scope.markAs("opening", id, scope.words.daddr), "accept"],
  };
}

/** The chains to which the rules of the list jump, and those that handle refusals. */
export function offerChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const offers = candidatesOf(address).flatMap((to) =>
    protocols.map((protocol) => offerChain(scope, address, { to, protocol }, deliver(scope, address, to, protocol))),
  );
  const holder = isDrainingRelay(address) ? holderBehind(address) : undefined;
  return [
    ...offers,
    ...(holder ? translatedOfferChains(scope, address, holder) : []),
    ...refusalChains(scope, address),
  ];
}

/** Matches for a packet that the host's NAT leaves alone, and that a socket or IPVS would take. */
function listeners(scope: RuleScope, own: IpAddress, protocol: Protocol): string[] {
  return [hasSocket, ...forVirtualServices(scope, own, protocol)];
}

/** A relay takes back a packet that is on its way to the holder, if its own NAT has a backend and the holder refuses. */
function offerTranslated(scope: RuleScope, { link }: Follow, protocol: Protocol, opening: string): string[] {
  return [`${opening}jump ${scope.chain(`offer_translated_${protocol}`, link)}`, `${opening}${scope.keep}`];
}

/** Renders an entry for both protocols. It does not apply to UDP ports that the policy moves at once. */
function offering<Entry extends NewFlowEntry>(
  render: (scope: RuleScope, address: AgentAddress, entry: Entry, protocol: Protocol) => string[],
): Record<Protocol, Renderer<Entry>> {
  return {
    tcp: (scope, address, entry) => render(scope, address, entry, "tcp"),
    udp: (scope, address, entry) => {
      const owner = "to" in entry && entry.to !== "relay" ? entry.to : holderBehind(address);
      const ports = owner && followedPorts(scope, owner.link);
      return ports === undefined ? [] : render(scope, address, entry, "udp").map((rule) => `${ports}${rule}`);
    },
  };
}

function deliver(scope: RuleScope, address: AgentAddress, to: Candidate, protocol: Protocol): string[] {
  if (to === "relay") return [scope.keep];
  if (to === holderBehind(address)) return toHolder(scope, address, to, protocol);
  if (protocol === "udp") return [passOn(scope, to.link)];
  const { ttl, flowIn } = scope.words;
  // The handshake is this host's until the SYN has passed its firewall, because a SYN proxy there answers it.
  const reserve = `update ${scope.set(setName.ofLink("own_syn", to.link))} { ${flowIn} timeout ${ownSynSeconds}s }`;
  return [reserve, `${ttl} set ${openingTtl}`, passOn(scope, to.link)];
}

function toHolder(scope: RuleScope, address: AgentAddress, { link, settled }: Follow, protocol: Protocol): string[] {
  if (protocol === "udp") return [passOn(scope, link)];
  const { ttl, flowIn } = scope.words;
  // A SYN that gets here reuses the ports of a connection that has ended.
  const reused = `${flowIn} ${scope.set(setName.ofLink("own", link))} update ${scope.set(setName.ofLink("learnt", link))} { ${flowIn} }`;
  // A holder that was draining until the flip accepts only a SYN with this time to live.
  return [
    ...(address.watchDrain ? [reused] : []),
    ...(settled ? [] : [`${ttl} set ${openingTtl}`]),
    passOn(scope, link),
  ];
}

/** The agent adds the relay's own address when the set is complete. Until then every client stays. */
function ownClients(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  const clients = scope.set(setName.ofAddress("own_clients", address.private));
  return [`${daddr} . ${daddr} != ${clients}`, `${daddr} . ${saddr} ${clients}`];
}

function clientsOf(scope: RuleScope, { link }: Follow): string {
  return `${scope.words.daddr} . ${scope.words.saddr} ${scope.set(setName.ofLink("clients", link))}`;
}

function passOn(scope: RuleScope, link: LinkId): string {
  return `goto ${scope.chain("opening_link", link)}`;
}
