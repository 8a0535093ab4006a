/**
 * Renders the list of new-flows.ts, with one row of a table for each kind of entry.
 *
 * Most entries are rules in the chain `new_*` for TCP, or at the end of the chain `udp_unknown_*`. Two kinds need another
 * place, where the order of the list still holds. Ports that stay come before everything, because the owners' sets have
 * flows of all ports. A port counts as unserved only after the host's own NAT, which may lead to a backend.
 */
import type { IpAddress } from "../../flow/address.ts";
import type { Protocol } from "../../flow/flow.ts";
import type { AgentAddress, LinkId } from "../../node/state.ts";
import { connectionMark, packetMark, relayedMark } from "../nft/mark.ts";
import { chainFor, counterName, setName } from "../nft/names.ts";
import { forStayingPorts } from "../nft/port-rules.ts";
import { isDrainingRelay, type NewFlowEntry, newFlowList } from "./new-flows.ts";
import { forVirtualServices } from "./passing-host.ts";
import { openingTtl, pureSyn, type RuleScope } from "./rule-scope.ts";

/**
 * - `first`: every packet, before the sets of followed flows
 * - `tcp`: a SYN that belongs to no known connection
 * - `udp`: a datagram that belongs to no known flow
 * - `translated`: the first packet of a connection that the host's NAT has not translated
 * - `afterNat`: every packet, when the host's NAT has translated its destination or has not
 */
export type NewFlowPlace = "first" | Protocol | "translated" | "afterNat";

type Renderer<Entry> = (scope: RuleScope, address: AgentAddress, entry: Entry) => string[];
type Renderers = {
  readonly [Kind in NewFlowEntry["kind"]]: Partial<
    Record<NewFlowPlace, Renderer<Extract<NewFlowEntry, { kind: Kind }>>>
  >;
};

/** New connections to ports without a listener, most of them of scans. Those above this rate are refused here. */
const unservedLimit = "limit rate over 1000/second burst 1000 packets";
/** Datagrams for ports without a socket. Those of scans would otherwise all be forwarded. */
const unheardLimit = "limit rate 20000/second burst 5000 packets";
/** Unlike `wildcard`, this also matches sockets in TIME_WAIT. */
const hasSocket = "socket transparent { 0, 1 }";
/** Longer than a client waits before it repeats its SYN. After this time, the relay asks the holder again. */
const refusedSeconds = 5;

const renderers: Renderers = {
  "staying-ports": {
    first: (scope, address) => forStayingPorts(address, external(scope, address), scope.keep),
    translated: ({ words }, address) => forStayingPorts(address, `${words.daddr} ${address.private}`, "accept"),
  },
  "own-clients": {
    tcp: ({ words: { saddr, daddr }, keep }, address) => {
      const clients = `@${setName.ofAddress("own_clients", address.private)}`;
      // The agent adds the relay's own address when the set is complete. Until then every client stays.
      return [`${daddr} != ${clients} ${keep}`, `${saddr} ${clients} ${keep}`];
    },
  },
  clients: {
    tcp: (scope, address, { to: { link } }) => {
      const { saddr, ttl } = scope.words;
      const mark = address.egress.kind === "relay" ? `${scope.setConnectionMark(relayedMark(scope.host.marks))} ` : "";
      return [
        `${saddr} @${setName.ofLink("clients", link)} ${mark}${ttl} set ${openingTtl} goto ${chainFor.follow(link)}`,
      ];
    },
  },
  "refused-ports": {
    tcp: (scope, { private: own }) =>
      listeners(scope, own).flatMap((listens) => keepRefused(scope, own, listens, "tcp dport")),
    afterNat: (scope, { private: own }, { to: { link } }) => {
      const passed = scope.hasMark(packetMark(scope.host.marks, "followed", link));
      return keepRefused(scope, own, `${passed} ${pureSyn} ct status dnat`, "ct original proto-dst");
    },
  },
  "unserved-ports": {
    afterNat: (scope, address, { protocol, to: { link } }) => {
      if (protocol !== "udp") return [];
      const unknown = `meta l4proto udp ct status ! seen-reply,dnat ${external(scope, address)} ${scope.hasMark(0)}`;
      const served = ["socket wildcard <= 1", ...forVirtualServices(scope, address.private, "udp")];
      return [
        ...served.map((listens) => `${unknown} ${listens} accept`),
        `${unknown} ${unheardLimit} counter name ${counterName("unknown", link)} goto ${chainFor.handOver(link)}`,
      ];
    },
    translated: (scope, address, { to: { link, ownerPrivate } }) => {
      const { daddr, ttl, inbound } = scope.words;
      const { marks } = scope.host;
      const opening = `${external(scope, address)} ${pureSyn}`;
      const forget = `delete @${setName.ofLink("own_syn", link)} { ${inbound} }`;
      // Connection tracking has an entry for the SYN and sees no other packet. The mark keeps it out of the address's flows.
      const elsewhere = scope.setConnectionMark(connectionMark(marks, "new", address.generation));
      const mark = `${elsewhere} ${scope.setMark(packetMark(marks, "followed", link))}`;
      return [
        ...listeners(scope, address.private).map((listens) => `${opening} ${listens} accept`),
        `${opening} ${unservedLimit} accept`,
        `${opening} ${forget} ${mark} ${ttl} set ${openingTtl} ${daddr} set ${ownerPrivate} accept`,
      ];
    },
  },
  all: {
    tcp: (scope, { watchDrain }, { to: { link, settled } }) => {
      const { ttl, inbound } = scope.words;
      // A SYN that gets here reuses the ports of a connection that has ended.
      const reused = `${inbound} @${setName.ofLink("own", link)} update @${setName.ofLink("learnt", link)} { ${inbound} }`;
      // A holder that was draining until the flip accepts only a SYN with this time to live.
      return [
        ...(watchDrain ? [reused] : []),
        ...(settled ? [] : [`${ttl} set ${openingTtl}`]),
        ...passOn(scope, link),
      ];
    },
    udp: (scope, _address, { to }) => passOn(scope, to.link),
  },
};

export function newFlowRules(scope: RuleScope, address: AgentAddress, place: NewFlowPlace): string[] {
  const protocols: Protocol[] = place === "afterNat" ? ["tcp", "udp"] : [place === "udp" ? "udp" : "tcp"];
  const list = protocols.flatMap((protocol) => newFlowList(address, protocol));
  // The rules of `staying-ports` only protect those of later entries there.
  if (place === "translated" && !list.some(({ kind }) => kind === "unserved-ports")) return [];
  return list.flatMap((entry) => {
    const render = renderers[entry.kind][place] as Renderer<NewFlowEntry> | undefined;
    return render?.(scope, address, entry) ?? [];
  });
}

/** Matches for a SYN that the host's NAT leaves alone, and that a socket or IPVS would take. */
function listeners(scope: RuleScope, own: IpAddress): string[] {
  return [hasSocket, ...forVirtualServices(scope, own, "tcp")];
}

function keepRefused({ keep }: RuleScope, own: IpAddress, listens: string, port: string): string[] {
  return [
    `${listens} ${port} @${setName.ofAddress("refused", own)} ${keep}`,
    `${listens} update @${setName.ofAddress("listening", own)} { ${port} timeout ${refusedSeconds}s }`,
  ];
}

/**
 * At a relay, drops the holder's refusal of a connection if the relay listens on the port. The client repeats its SYN, which
 * then stays here, as those of further clients do by `refused-ports`. Only the answer to a SYN has the sequence number 0.
 */
export function noteRefusals({ words }: RuleScope, address: AgentAddress): string[] {
  if (!isDrainingRelay(address)) return [];
  const refusal = "tcp flags & (rst | ack) == (rst | ack) tcp sequence 0";
  const note = `update @${setName.ofAddress("refused", address.private)} { tcp sport timeout ${refusedSeconds}s }`;
  const take = `update @${setName.ofAddress("taken", address.private)} { ${words.outbound} }`;
  return [`${refusal} tcp sport @${setName.ofAddress("listening", address.private)} ${note} ${take} drop`];
}

/** Connection tracking has an entry for the first packet. The mark keeps it out of the relay's flows. */
export function passOn(scope: RuleScope, link: LinkId): string[] {
  return [`ct state new ${scope.setConnectionMark(relayedMark(scope.host.marks))}`, `goto ${chainFor.follow(link)}`];
}

function external({ words: { saddr, daddr }, fabric }: RuleScope, address: AgentAddress): string {
  return `${daddr} ${address.private} ${saddr} != ${fabric}`;
}
