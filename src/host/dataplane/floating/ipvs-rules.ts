/**
 * The rules for a host whose IPVS serves a floating address, as for keepalived's `virtual_server`.
 *
 * No rule can read the table of IPVS. So a packet meets IPVS first, and the host asks its peers about what IPVS leaves.
 */
import { familyOf } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { formatMark, keptMark } from "../nft/mark.ts";
import { opensConnection, when, withinConnection } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { dnsPort, reportPort } from "../nft/peer-protocol.ts";
import type { Chain } from "../nft/table-update.ts";
import { type IpvsService, mayServe, mayTake, routesDirectly, serviceMatches } from "../nft/virtual-services.ts";
import { leftOut } from "./ports.ts";
import { hops, inquiry } from "./reports.ts";
import {
  chainOf,
  copyTo,
  datagramKey,
  dupTo,
  type FeatureRules,
  findSocket,
  fromPeer,
  invertDestination,
  isKnownFlow,
  type RuledPeer,
  refuse,
  type Scope,
} from "./scope.ts";
import { setsOfIpvs, udpSet } from "./sets.ts";

/** IPVS has the priorities 98 and 99 in the input hook, 99 and 100 in the forward hook, and -99 and -98 in the output hook. */
const hooks = {
  beforeInput: "type filter hook input priority 97",
  afterInput: "type filter hook input priority 101",
  afterForward: "type filter hook forward priority 101",
  beforeOutput: "type filter hook output priority -100",
  afterOutput: "type filter hook output priority -97",
} as const;
const plainTtl = 64;

interface IpvsScope extends Scope {
  readonly services: readonly IpvsService[];
  /** Connection tracking sees both directions of all connections of IPVS, so the firewall may drop the packets of others. */
  readonly isStateful: boolean;
}

export function ipvsRules(common: Scope): FeatureRules {
  const { words, layout, addresses, peers } = common;
  const services = layout.ipvs?.services.filter(({ service }) =>
    addresses.some(({ address }) => mayServe(service, address)),
  );
  if (services === undefined || services.length === 0) return {};
  const onlyTranslates = !services.some(routesDirectly);
  const scope = {
    ...common,
    services,
    isStateful: layout.isTracking && layout.ipvs?.isTracked === true && onlyTranslates,
  };
  const sets = setsOfIpvs(words);
  const replies = replyRules(scope);
  const takeAnswer = (peer: RuledPeer): string =>
    `${words.ttl} ${arrivingWith(hops.inquiryAnswered)} ${isInquiry} ${fromPeer(peer)} ${sets.ipvs_answers.note} drop`;
  const admit = [
    ...when(scope.isStateful, `${withinConnection} ${words.ttl} < ${hops.returned} ct state new,invalid return`),
    // A client uses the ports of an earlier connection.
    `${opensConnection} ${sets.ipvs_disowned.forget}`,
    "accept",
  ];
  // The firewall may not have set its marks yet.
  const datagrams = services.some(({ service }) => "mark" in service)
    ? ["meta l4proto udp"]
    : forServices(scope, "udp");
  return {
    foreign: [...peers.map(takeAnswer), ...replies.foreign],
    arriving: peers.map(takeAnswer),
    asked: (peer) => [
      // A holder without these rules takes an inquiry for a client's packet.
      `${isInquiry} ${refuse(peer)}`,
      `${withinConnection} ${sets.ipvs_disowned.has} ${refuse(peer)}`,
      ...datagrams.map((match) => `${match} ${isKnownFlow(words)} accept`),
    ],
    input: [...forServices(scope, "tcp"), ...forServices(scope, "udp")].map((match) => `${match} jump ipvs_admit`),
    chains: [
      { name: "ipvs_admit", rules: admit },
      ...noteDatagrams(scope),
      ...afterInput(scope),
      ...aroundOutput(scope),
      ...replies.chains,
    ],
  };
}

/** Addresses with the same ports share a match. */
function forServices({ words, addresses, services }: IpvsScope, protocol: Protocol): string[] {
  const all = services.map(({ service }) => service);
  const matches = addresses.flatMap(({ address }) =>
    serviceMatches(all, address, protocol).map((match) => ({ address, match })),
  );
  return Array.from(
    Map.groupBy(matches, ({ match }) => match),
    ([match, own]) => `${words.daddr} ${oneOf(own.map(({ address }) => address))} ${match}`,
  );
}

const isInquiry = `tcp sequence ${inquiry.sequence} tcp window ${inquiry.window}`;

/** The replies may bypass this host, so the clients' datagrams begin and renew a flow. */
function noteDatagrams(scope: IpvsScope): readonly Chain[] {
  const { words, layout, addresses } = scope;
  const note = `udp dport != ${dnsPort} update @${udpSet} { ${datagramKey(words)} timeout ${layout.udpIdleMs}ms }`;
  const notes = forServices(scope, "udp").map((match) => `${match} ${note}`);
  const exempt = leftOut(addresses, words.daddr, "dport").map((match) => `${match} accept`);
  return when(notes.length > 0, { name: "ipvs_datagrams", hook: hooks.beforeInput, rules: [...exempt, ...notes] });
}

/** Gets the segments that IPVS does not know, and those for a real server on this host. */
function afterInput(scope: IpvsScope): Chain[] {
  const { words, peers } = scope;
  const rules = [
    `${isInquiry} meta skuid >= 0 goto ipvs_answer`,
    `${isInquiry} drop`,
    "meta skuid >= 0 accept",
    // delivery-rules.ts has replaced the code in the time to live with 255. These rules put a code back.
    ...peers.map((peer) => `${words.ttl} 255 ${fromPeer(peer)} ${words.ttl} set ${hops.askedByHolder}`),
    ...findSocket(scope),
  ];
  const entry = forServices(scope, "tcp").map((match) => `${match} ${withinConnection} goto ipvs_left`);
  return [
    { name: "ipvs_input", hook: hooks.afterInput, rules: entry },
    { name: "ipvs_left", rules },
  ];
}

/**
 * IPVS would also send baton's reports and copies to a real server. They have another destination while they pass it.
 * @param after rules for the other packets, when they have passed IPVS
 */
function hideOwnPackets(scope: Scope, prefix: string, after: readonly string[] = []): Chain[] {
  const { words, layout, floating } = scope;
  const { daddr, ttl } = words;
  const invert = invertDestination(scope);
  const own = [
    `meta mark & ${formatMark(keptMark(layout.marks))} != 0`,
    `${ttl} ${hops.askedByHolder} tcp dport ${reportPort}`,
    `${ttl} ${hops.askedByOther} ${isInquiry}`,
  ];
  const hide = own.map((match) => `${match} ${daddr} ${floating} ${invert} accept`);
  const reveal = own.map((match) => `${match} goto ${prefix}_reveal`);
  return [
    { name: `${prefix}_hide`, hook: hooks.beforeOutput, rules: hide },
    { name: `${prefix}_output`, hook: hooks.afterOutput, rules: [...reveal, ...after] },
    { name: `${prefix}_reveal`, rules: [`${invert} ${daddr} != ${floating} ${invert}`] },
  ];
}

/** For addresses that rest: a service for all ports would take their test packets. */
export function restingIpvsChains(scope: Scope): Chain[] {
  const takesReports = scope.layout.ipvs?.services.some(
    ({ service }) =>
      "port" in service && scope.addresses.some(({ address }) => mayTake(service, address, "tcp", reportPort)),
  );
  return takesReports ? hideOwnPackets(scope, "resting_ipvs") : [];
}

function aroundOutput(scope: IpvsScope): Chain[] {
  const { words, peers, floating } = scope;
  const { saddr, daddr, ttl } = words;
  const after = [
    // IPVS has lowered the time to live, so it knows the connection.
    `${ttl} ${hops.askedByOther - 1} ${isInquiry} goto ipvs_answer`,
    // A real server may be a peer, which must not find a code there.
    `${ttl} >= ${hops.probeReturned} ${daddr} ${floating} meta l4proto { tcp, udp } ${ttl} set ${plainTtl}`,
    `${ttl} ${hops.replyReturned}-${hops.reply + 1} ${saddr} ${floating} ${ttl} set ${plainTtl}`,
  ];
  // The packet no longer shows which peer has asked, so all peers get the answer. The others ignore the inquiry's number.
  const answer = peers.map((peer) => copyTo(scope, peer, hops.inquiryAnswered));
  return [...hideOwnPackets(scope, "ipvs", after), { name: "ipvs_answer", rules: [...answer, "drop"] }];
}

/**
 * With NAT, the real servers reply through a gateway address that moves too. A host hands the replies that its IPVS does not
 * know to its peers. A peer sends each back as a copy. If its IPVS knows the copy, it translates it and routes it to the client.
 */
function replyRules(scope: IpvsScope): { readonly foreign: string[]; readonly chains: readonly Chain[] } {
  const { words, layout, peers, isStateful } = scope;
  const { daddr, ttl } = words;
  const sources = fromRealServers(scope);
  if (sources.length === 0) return { foreign: [], chains: [] };
  const answers = peers.flatMap((peer) => [
    `${ttl} ${arrivingWith(hops.reply)} ${fromPeer(peer)} ${ttl} set ${hops.replyReturned + 1} ${dupTo(peer)} drop`,
    `${ttl} ${hops.replyReturned} ${fromPeer(peer)} ${peer.sets.unproxied.note}`,
  ]);
  if (!layout.isFollowing) return { foreign: answers, chains: [] };
  const entry = sources.map((match) => `${match} jump ipvs_reply`);
  const askAll = peers.map((peer) => `jump ${chainOf("ipvs_ask", peer)}`);
  const back = [...askAll, "meta l4proto udp fib saddr . iif oif missing drop"];
  const search = [
    ...when(layout.isTracking, "ct state established return"),
    // The firewall has not seen these packets yet. None may open something by coming back on another device.
    ...when(
      isStateful,
      "fib daddr type != unicast return",
      `${opensConnection} return`,
      ...peers.map((peer) => `${fromPeer(peer)} goto ipvs_reply_back`),
      "fib saddr . iif oif missing return",
    ),
    ...askAll,
  ];
  const ask = (peer: RuledPeer, position: number): string[] => [
    ...peers.slice(position).map((later) => `${fromPeer(later)} return`),
    `${peer.sets.unproxied.has} ${peer.sets.unproxied.note} return`,
    ...peer.addresses
      .filter((address) => scope.services.some(({ service }) => mayServe(service, address)))
      .flatMap((address) => {
        // The reply lacks the floating address, and nft looks up no constant.
        const key = `${daddr} & ${address} | ${address}`;
        const hand = `${peer.sets.idle.by(key).lacks} ${ttl} set ${hops.reply + 1} ${dupTo(peer)} drop`;
        const { answering, released, pausing } = peer.sets;
        return [answering, released, pausing].map((alive) => `${alive.by(key).has} ${hand}`);
      }),
  ];
  return {
    foreign: [...answers, ...when(isStateful, ...entry)],
    chains: [
      ...when(!isStateful, { name: "ipvs_forward", hook: hooks.afterForward, rules: entry }),
      { name: "ipvs_reply", rules: search },
      ...when(isStateful, { name: "ipvs_reply_back", rules: back }),
      ...peers.map((peer, position) => ({ name: chainOf("ipvs_ask", peer), rules: ask(peer, position) })),
    ],
  };
}

/** `dup` lowers the time to live only in the prerouting and input hooks. */
const arrivingWith = (code: number): string => `${code}-${code + 1}`;

function fromRealServers({ words: { family, saddr }, services }: IpvsScope): string[] {
  const servers = services
    .flatMap((each) => each.servers)
    .filter(({ address, translates }) => translates && familyOf(address) === family);
  const ends = new Set(servers.flatMap(({ address, port }) => (port === 0 ? [] : [`${address} . ${port}`])));
  const whole = new Set(servers.flatMap(({ address, port }) => (port === 0 ? [address] : [])));
  return [
    ...when(ends.size > 0, `meta l4proto { tcp, udp } ${saddr} . th sport { ${[...ends].sort().join(", ")} }`),
    ...when(whole.size > 0, `meta l4proto { tcp, udp } ${saddr} ${oneOf([...whole].sort())}`),
  ];
}
