/**
 * Rules for UDP at the holder and at the owner of older flows.
 *
 * A UDP flow exists once its owner has sent a datagram in it, and ends when the owner has sent nothing for the idle
 * time. All other datagrams belong to the holder. Unlike TCP, nothing in a datagram shows whether it begins a flow, so
 * datagrams of unknown flows go to the previous holder until the switch has settled, and afterwards if the holder has
 * no socket for them.
 */

import { defaultUdpPolicy } from "../../../core/api/udp-policy.ts";
import { type AgentAddress, hasSwitched, type Link, type LinkId } from "../../../core/node/state.ts";
import { isPortUnreachable } from "../nft/icmp-errors.ts";
import { adoptedMark, arrivedMark, connectionMark, formatMark } from "../nft/mark.ts";
import { counterName, type FollowSet, logGroups, setName } from "../nft/names.ts";
import { serviceMatches } from "../nft/virtual-services.ts";
import { keepContainersFlows } from "./container-clients.ts";
import { followedPorts } from "./followed-ports.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { holderBehind, previousHolder } from "./new-flows.ts";
import { forVirtualServices } from "./passing-host.ts";
import { relayDatagrams } from "./relay-rules.ts";
import { type Chain, questionPorts, type RuleScope } from "./rule-scope.ts";

const refusalLimit = "limit rate 500/second burst 500 packets";
/** First bytes of other protocols that use the same ports. */
const opensNoOther = [
  // Two versions of DTLS, WireGuard, STUN, TURN.
  "@th,64,16 != { 0x16fe, 0x1601, 0x0100, 0x0001, 0x0003 }",
  // OpenVPN. With tls-crypt-v2 it begins like many QUIC packets, but has zeros in the middle of its packet number.
  "@th,64,8 != 0x38",
  // nft 1.1 lists the same comparison with `&` wrongly.
  "@th,64,96 | 0x00ffffffffffffffffff0000 != 0x50ffffffffffffffffff0000",
].join(" ");
/**
 * A QUIC packet within a connection, at the ports of HTTP/3 and DNS. Only its first bit shows the short header (RFC 9000,
 * 17.3): peers may agree to vary the second one (RFC 9287).
 */
const quic = "udp dport { 443, 853 } @th,64,1 0";
/** Long enough for a client's first repetitions and the answer. */
const tryingMs = 1_000;
const triedSeconds = 60;

/** The holder's chains of an address that follows other owners. */
export function datagramChains(scope: RuleScope, address: AgentAddress): Chain[] {
  if (address.follows.length === 0) return [];
  return [
    {
      name: scope.chain("udp", address.private),
      rules: [...address.follows.flatMap(({ link }) => followed(scope, link)), "accept"],
    },
    { name: scope.chain("udp_unknown", address.private), rules: [...unknown(scope, address), "accept"] },
  ];
}

/** Decides before connection tracking, so that followed datagrams leave no entry there. */
function followed(scope: RuleScope, link: LinkId): string[] {
  const { daddr, datagramIn } = scope.words;
  const ports = followedPorts(scope, link);
  const answers = `${datagramIn} ${scope.set(setName.ofLink("asked", link))} goto ${scope.chain("follow_link", link)}`;
  if (ports === undefined) return [answers];
  const set = (kind: "udp" | "udp_learnt") => `${ports}${datagramIn} ${scope.set(setName.ofLink(kind, link))}`;
  return [
    `${set("udp")} ${scope.count(counterName("followed", link), daddr)} goto ${scope.chain("follow_link", link)}`,
    `${set("udp_learnt")} goto ${scope.chain("follow_link", link)}`,
    answers,
  ];
}

/** Runs after connection tracking, which knows the holder's own flows. */
function unknown(scope: RuleScope, address: AgentAddress): string[] {
  const holder = holderBehind(address);
  if (holder !== undefined) return relayDatagrams(scope, address, followedPorts(scope, holder.link));
  const known = [
    `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`,
    "ct status seen-reply accept",
    ...keepContainersFlows(scope, address),
    // Other programs may have deleted the tracking entry.
    ...address.follows.map(
      ({ link }) => `${scope.words.datagramIn} ${scope.set(setName.ofLink("udp_own", link))} ${scope.keep}`,
    ),
  ];
  const previous = previousHolder(address);
  if (previous === undefined) return known;
  const { link, settled } = previous;
  const forward = `${scope.count(counterName("unknown", link), scope.words.daddr)} goto ${scope.chain("opening_link", link)}`;
  const ports = followedPorts(scope, link);
  const settling = settled
    ? `${scope.words.daddr} . meta l4proto ${scope.set(setName.ofLink("udp_settling", link))} `
    : "";
  return [
    ...known,
    ...(ports === undefined
      ? []
      : [`${ports}${settling}${forward}`, ...movedPeers(scope, `${ports}${quic}`, link, forward)]),
    ...newFlowRules(scope, address, "udp"),
  ];
}

/**
 * The address or port of a QUIC client may change during a connection, and only the server that has the keys recognises
 * the client then. So its packets go to the previous holder first. If that answers, the flow is learnt; if not, the
 * holder gets the next packets.
 */
function movedPeers(scope: RuleScope, match: string, link: LinkId, forward: string): string[] {
  const { datagramIn } = scope.words;
  const trying = scope.set(setName.ofLink("quic_trying", link));
  const tried = scope.set(setName.ofLink("quic_tried", link));
  const first = `add ${trying} { ${datagramIn} timeout ${tryingMs}ms } add ${tried} { ${datagramIn} timeout ${triedSeconds}s }`;
  return [
    `${match} ${datagramIn} ${trying} ${forward}`,
    `${match} ${opensNoOther} ${datagramIn} != ${tried} ${first} ${forward}`,
  ];
}

/**
 * The holder's rules for datagrams from the owner. The kernel learns every flow in which the owner sends, so no event
 * has to arrive in time. Flows of the holder are the exception.
 */
export function datagramsFromOwner(scope: RuleScope, link: Link): string[] {
  const { datagramOut } = scope.words;
  const set = (kind: FollowSet) => scope.set(setName.ofLink(kind, link.id));
  return [
    `${datagramOut} ${set("udp")} ${scope.count(counterName("returned", link.id), scope.words.saddr)}`,
    `${datagramOut} != ${set("udp_own")} update ${set("udp_learnt")} { ${datagramOut} timeout ${idleOf(link)} }`,
  ];
}

/**
 * Holder, after its NAT: notes the flows in which it sends. Connection tracking knows them too, but never sees the owner's
 * datagrams. A question reserves no port, because most are answered at once: the instance that asked last gets the answer.
 */
export function noteOwnDatagrams(scope: RuleScope, address: AgentAddress): string[] {
  const { datagramOut } = scope.words;
  const { follows } = address;
  if (follows.length === 0) return [];
  const question = `udp sport ${questionPorts} ct direction original ct status & assured == 0`;
  const asked = follows.map(({ link }) => scope.set(setName.ofLink("asked", link)));
  return [
    ...asked.map((set) => `${question} ${datagramOut} ${set} delete ${set} { ${datagramOut} }`),
    `${question} accept`,
    ...noteOwnFlows(scope, address).map((note) => `meta l4proto udp ${note}`),
  ];
}

/** Holder: for each owner, the end of a rule that notes the flow of a datagram. */
export function noteOwnFlows(scope: RuleScope, { follows }: AgentAddress): string[] {
  return follows.flatMap(({ link }) => {
    const ports = followedPorts(scope, link, "sport");
    const timeoutMs = Math.max(defaultUdpPolicy.idleMs, scope.linkOf(link)?.udp?.idleMs ?? 0);
    const note = `update ${scope.set(setName.ofLink("udp_own", link))} { ${scope.words.datagramOut} timeout ${timeoutMs}ms }`;
    return ports === undefined ? [] : [`${ports}${note}`];
  });
}

/**
 * Owner, after its NAT: renews the flows in which it sends. A flow begins with an answer, or when a conversation that the
 * owner has begun as a server goes on. The agent gets a copy if the host or a container refuses a datagram, because no
 * socket has the port any more.
 */
export function noteSentDatagrams(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, datagramOut } = scope.words;
  if (!hasSwitched(address.egress)) return [];
  const { link } = address.egress;
  const refused = `${isPortUnreachable(scope.family)} ${refusalLimit} log group ${logGroups.refused} snaplen 128`;
  const ports = followedPorts(scope, link, "sport");
  if (ports === undefined) return [refused];
  const sent = scope.set(setName.ofLink("udp_sent", link));
  const isOld = scope.connectionHas("!=", connectionMark(scope.host.marks, "new", address.generation));
  const inFlow = [
    `${datagramOut} ${sent}`,
    // A client's flow that this host passes on to a backend behind a gateway must count only once.
    `ct status assured ${isOld} ${scope.outsideFabric(`ct original ${daddr}`)}`,
    `${datagramOut} ${scope.set(setName.ofLink("udp_heard", link))}`,
  ];
  const cut = address.cuts ? [`${datagramOut} ${scope.set(setName.ofLink("udp_cut", link))} drop`] : [];
  return [...cut, ...inFlow.map((match) => `meta l4proto udp ${ports}${match} ${renew(scope, link)}`), refused];
}

/** Owner, before {@link noteSentDatagrams}: begins or renews the flow of a datagram that `answer` matches. */
export function renewAnswered(scope: RuleScope, { egress, cuts }: AgentAddress, answer: string): string[] {
  if (!hasSwitched(egress)) return [];
  const ports = followedPorts(scope, egress.link, "sport");
  const notCut = cuts ? `${scope.words.datagramOut} != ${scope.set(setName.ofLink("udp_cut", egress.link))} ` : "";
  return ports === undefined ? [] : [`${answer} ${ports}${notCut}${renew(scope, egress.link)}`];
}

function renew(scope: RuleScope, link: LinkId): string {
  const sent = scope.set(setName.ofLink("udp_sent", link));
  return `update ${sent} { ${scope.words.datagramOut} timeout ${idleOf(scope.linkOf(link))} } accept`;
}

/** Owner, before connection tracking: a datagram that was under way during the cut must not begin its flow again. */
export function dropCutDatagrams(scope: RuleScope, link: LinkId): string[] {
  const { words } = scope;
  const own = scope.linkOf(link)?.localPrivate;
  const addresses = own === undefined ? [] : scope.addressesAt(own);
  const isCutting = addresses.some(({ cuts, egress }) => cuts && hasSwitched(egress) && egress.link === link);
  return isCutting ? [`${words.datagramIn} ${scope.set(setName.ofLink("udp_cut", link))} drop`] : [];
}

/** Owner: notes an untracked datagram of a client, by which it recognises the answer. */
export function noteHeardDatagrams(scope: RuleScope, { egress }: AgentAddress): string[] {
  if (!hasSwitched(egress)) return [];
  const idle = idleOf(scope.linkOf(egress.link));
  return [
    `update ${scope.set(setName.ofLink("udp_heard", egress.link))} { ${scope.words.datagramIn} timeout ${idle} }`,
  ];
}

/**
 * Owner: notes the flow of a real server's datagram if the agent has added its tracking entry. IPVS detaches such a packet
 * from the entry, so later rules see an untracked answer.
 */
export function noteAdoptedDatagrams(scope: RuleScope, { private: own, egress }: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  if (!hasSwitched(egress) || forVirtualServices(scope, own, "udp").length === 0) return [];
  const adopted = scope.connectionHas("==", adoptedMark(scope.host.marks));
  const flow = `ct original ${daddr} . ct original ${saddr} . ct original proto-src . ct original proto-dst`;
  const note = `update ${scope.set(setName.ofLink("udp_heard", egress.link))} { ${flow} timeout ${idleOf(scope.linkOf(egress.link))} }`;
  return [`meta l4proto udp ct direction reply ${adopted} ${note}`];
}

/** Owner: the replies of IPVS's direct routing bypass this host, so the client's datagrams renew the flow. */
export function renewDirectDatagrams(scope: RuleScope, { private: own, egress, cut }: AgentAddress): string[] {
  const { datagramIn } = scope.words;
  const ports = hasSwitched(egress) ? followedPorts(scope, egress.link) : undefined;
  if (!hasSwitched(egress) || ports === undefined) return [];
  const timeout = idleOf(scope.linkOf(egress.link));
  const action = cut
    ? "drop"
    : `update ${scope.set(setName.ofLink("udp_sent", egress.link))} { ${datagramIn} timeout ${timeout} }`;
  const isFollowed = egress.kind === "relay" ? "ct status seen-reply" : scope.hasMark(arrivedMark(scope.host.marks));
  return serviceMatches(scope.host.passing?.directServices ?? [], own, "udp").map(
    (match) => `${match} ${ports}${isFollowed} ${action}`,
  );
}

function idleOf(link: Link | undefined): string {
  return `${(link?.udp ?? defaultUdpPolicy).idleMs}ms`;
}
