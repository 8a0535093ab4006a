/**
 * Notes the visits to addresses that move (src/core/clients/visits.ts), in the table of a cluster's agent and in that of floating
 * addresses. The rules change no packet, and need no connection tracking.
 *
 * The rules exist only around a move. They add two look-ups to each incoming TCP packet, and up to three updates of a set to each
 * SYN and datagram.
 */
import { type VisitEvent, visitEvents } from "../../../core/clients/visits.ts";
import type { IpAddress } from "../../../core/flow/address.ts";
import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import { type Port, partsOfPort, sortedPorts } from "../../../core/flow/port.ts";
import { when } from "./matches.ts";
import { oneOf } from "./one-of.ts";
import type { FamilyWords } from "./rule-family.ts";
import type { Chain } from "./table-update.ts";

export interface VisitScope {
  readonly words: FamilyWords;
  /** As the clients' packets have them at this host. */
  readonly addresses: readonly IpAddress[];
  readonly ports: readonly Port[];
  /** Matches of the packets that peers and baton's tests bring. */
  readonly indirect: readonly string[];
  /** Matches of SYNs that leave for a peer: tests and returned ones, and those for which this host has no listener. */
  readonly handed?: { readonly copied: string; readonly offered: string };
}

/**
 * Further visits are not noted. The other sets take only visits of the set `asked`, and have more room. So a flood can hide a
 * visit, but never only its answer.
 */
const askedMax = 1_024;
const otherMax = 4 * askedMax;
const askedSeconds = 20;
const otherSeconds = 30;
const handshakeSeconds = 4;
/** Only the confirmation of connection tracking and the counters of a drain come later. */
const afterFirewall = 2_147_483_645;
const flags = "tcp flags & (fin | syn | rst | ack)";

export const visitSet = (words: FamilyWords, kind: VisitEvent | "opening"): string => words.named(`visits_${kind}`);

const isIdle = ({ addresses, ports }: VisitScope): boolean => addresses.length === 0 || ports.length === 0;

export function visitSets(scope: VisitScope): [name: string, definition: string][] {
  const { words } = scope;
  const set = (kind: VisitEvent | "opening", third: string): [string, string] => [
    visitSet(words, kind),
    `type ${words.addressType} . ${words.addressType} . ${third} . inet_service; size ${kind === "asked" ? askedMax : otherMax}; flags dynamic,timeout`,
  ];
  return isIdle(scope) ? [] : [...visitEvents.map((event) => set(event, "inet_proto")), set("opening", "inet_service")];
}

export function visitChains(scope: VisitScope): Chain[] {
  if (isIdle(scope)) return [];
  const { words, handed } = scope;
  const { saddr, daddr, named } = words;
  const own = oneOf(scope.addresses);
  const inbound = `${daddr} . ${saddr} . meta l4proto . th dport`;
  const outbound = `${saddr} . ${daddr} . meta l4proto . th sport`;
  const handshake = `${daddr} . ${saddr} . tcp sport . tcp dport`;
  const [asked, opening] = [`@${visitSet(words, "asked")}`, `@${visitSet(words, "opening")}`];
  const note = (event: VisitEvent, key: string): string =>
    `${key} ${asked} update @${visitSet(words, event)} { ${key} timeout ${otherSeconds}s }`;
  const ask = `update ${asked} { ${inbound} timeout ${askedSeconds}s }`;
  const asking = {
    tcp: `${flags} == syn update ${opening} { ${handshake} timeout ${handshakeSeconds}s } ${ask}`,
    udp: ask,
  };
  const hooked = (name: string, hook: string, rules: readonly string[]): Chain => ({
    name: named(`visits_${name}`),
    hook: `type filter hook ${hook}`,
    rules,
  });
  const datagrams = (event: VisitEvent, priority: string | number): Chain =>
    hooked(event, `input priority ${priority}`, [`meta l4proto udp ${note(event, inbound)}`]);
  return [
    hooked("arriving", "prerouting priority raw - 6", [`${daddr} ${own} goto ${named("visits_own")}`]),
    {
      name: named("visits_own"),
      rules: [
        `${handshake} ${opening} ${flags} == ack delete ${opening} { ${handshake} } ${note("completed", inbound)}`,
        "tcp flags & syn == 0 accept",
        ...['iifname "lo"', ...new Set(scope.indirect)].map((match) => `${match} accept`),
        ...protocols.flatMap((protocol) => atPorts(scope, protocol).map((match) => `${match} ${asking[protocol]}`)),
      ],
    },
    // A UDP server need not answer, so only the firewall's drop shows that a datagram has failed.
    ...when(
      atPorts(scope, "udp").length > 0,
      datagrams("entered", "mangle + 10"),
      datagrams("admitted", afterFirewall),
    ),
    // After the rules that drop the refusals of offers, and those that give copies for peers their code.
    hooked("leaving", "postrouting priority srcnat + 22", [
      "tcp flags & (syn | rst) == 0 accept",
      `meta l4proto udp ${note("answered", outbound)} accept`,
      `${flags} == (syn | ack) ${note("answered", outbound)}`,
      `${flags} == (rst | ack) tcp sequence 0 ${note("refused", outbound)}`,
      ...(handed ? [`${handed.copied} accept`, `${handed.offered} ${note("refused", inbound)} accept`] : []),
      // A peer or a real server of IPVS answers this SYN past this host.
      `${flags} == syn ${note("answered", inbound)}`,
    ]),
  ];
}

function atPorts({ ports }: VisitScope, protocol: Protocol): string[] {
  const numbers = sortedPorts(ports)
    .map(partsOfPort)
    .flatMap((port) => (port.protocol === protocol ? port.number : []));
  return numbers.length === 0 ? [] : [`${protocol} dport ${oneOf(numbers)}`];
}
