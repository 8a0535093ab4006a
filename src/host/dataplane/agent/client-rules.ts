/**
 * Notes how the target of a remap answers new clients (SPEC R30). The rules change no packet, and need no connection tracking.
 *
 * They see a packet before the host's firewall, and an answer after it. Answers that an earlier holder sends through this host
 * count for the client, but not as served by this host.
 */

import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import { partsOfPort } from "../../../core/flow/port.ts";
import type { ClientWatch } from "../../../core/node/clients.ts";
import type { AgentAddress, AgentState } from "../../../core/node/state.ts";
import { isPortUnreachable, quotedDestinationPort, quotesProtocol } from "../nft/icmp-errors.ts";
import { each, type HookChain, type Rule } from "../nft/look-ups.ts";
import { packetMark } from "../nft/mark.ts";
import { addressKey } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { synRefusal } from "./offer-rules.ts";
import { type AgentHost, type Chain, pureSyn, type RuleScope, synAck } from "./rule-scope.ts";

/**
 * - `asked`, `answered`, `refused`, `served`: protocol and port. `served` has the time of the first client, the others of the last.
 * - `unreachable`: UDP ports for which the host has sent "port unreachable".
 * - `pending`: handshakes that the host has answered, at ports that have not served a client yet.
 */
export type ClientSet = "asked" | "answered" | "refused" | "unreachable" | "pending" | "served";

/** A port counts as refused or unanswered for this long after its last client. */
const notedSeconds = 300;
const servedSeconds = 86_400;
const pendingMax = 256;
/** The kernel sizes a new hash table by the low 16 bits of this number. With 65,535, every reading would walk a megabyte of buckets. */
const portsMax = 65_536;

const suffixOf = ({ address, generation }: ClientWatch): string => `${addressKey(address)}_${generation}`;
export const clientSetName = (kind: ClientSet, watch: ClientWatch): string => `${kind}_ports_${suffixOf(watch)}`;
export const reachedCounter = (watch: ClientWatch): string => `reached_packets_${suffixOf(watch)}`;

interface Watched {
  readonly watch: ClientWatch;
  readonly address: AgentAddress;
}

/** One watch for each address of the state. That of an open remap wins over one that outlasts its remap. */
export function watchedAddresses(state: AgentState, lasting: AgentHost["lastingWatches"] = []): Watched[] {
  const watches = new Map([...lasting, ...(state.clientWatches ?? [])].map((watch) => [watch.address, watch]));
  if (watches.size === 0) return [];
  return state.addresses.flatMap((address) => {
    const watch = watches.get(address.address);
    return watch === undefined ? [] : { watch, address };
  });
}

const watchedIn = ({ state, host }: RuleScope): Watched[] => watchedAddresses(state, host.lastingWatches);

export function clientCounters(scope: RuleScope): string[] {
  return watchedIn(scope).map(({ watch }) => reachedCounter(watch));
}

export function clientSets(scope: RuleScope): [name: string, definition: string][] {
  const ofPorts = `type inet_proto . inet_service; size ${portsMax}`;
  const keys: Readonly<Record<ClientSet, string>> = {
    asked: ofPorts,
    answered: ofPorts,
    refused: ofPorts,
    served: ofPorts,
    unreachable: `typeof ${quotedDestinationPort(scope.family)}; size ${portsMax}`,
    pending: `type ${scope.words.addressType} . inet_service . inet_service; size ${pendingMax}`,
  };
  return watchedIn(scope).flatMap(({ watch }) =>
    Object.entries(keys).map(([kind, key]): [string, string] => [
      clientSetName(kind as ClientSet, watch),
      `${key}; flags dynamic,timeout`,
    ]),
  );
}

export function clientHooks(scope: RuleScope): HookChain[] {
  const { saddr, daddr } = scope.words;
  const toChains = (own: string, client: string, way: string): Rule[] =>
    each(
      "watched",
      watchedIn(scope),
      ({ watch, address }) => `${own} ${address.private} ${scope.outsideFabric(client)} goto ${way}_${suffixOf(watch)}`,
    );
  return [
    {
      name: "prerouting_clients",
      hook: "type filter hook prerouting priority raw - 5",
      rules: toChains(daddr, saddr, "from_clients"),
    },
    // After the rules that drop the refusals of offers, and before those that clear the marks.
    {
      name: "postrouting_clients",
      hook: "type filter hook postrouting priority srcnat + 17",
      rules: toChains(saddr, daddr, "to_clients"),
    },
  ];
}

export function clientChains(scope: RuleScope): Chain[] {
  return watchedIn(scope).flatMap((watched) => [
    { name: `from_clients_${suffixOf(watched.watch)}`, rules: fromClients(scope, watched) },
    { name: `to_clients_${suffixOf(watched.watch)}`, rules: toClients(scope, watched) },
  ]);
}

function fromClients(scope: RuleScope, { watch, address }: Watched): string[] {
  const { saddr, inbound } = scope.words;
  const pending = `@${clientSetName("pending", watch)}`;
  const count = `counter name ${reachedCounter(watch)}`;
  const links = scope.state.links.filter(({ localPrivate }) => localPrivate === address.private);
  return [
    // A scanner's reset shows that the answer has reached it, but the scanner is no client.
    `${inbound} ${pending} tcp flags & syn == 0 delete ${pending} { ${inbound} } tcp flags & rst == 0 ${noteServed(watch, "dport")}`,
    "tcp flags & (syn | ack) != syn accept",
    'iifname "lo" accept',
    `${saddr} ${scope.state.probeSource} accept`,
    ...atPorts(watch, "tcp", "tcp dport", note("asked", watch, "dport")),
    ...links.map((link) => `${scope.fromPeer(link)} accept`),
    `${pureSyn} ${count}`,
    ...atPorts(watch, "udp", "udp dport", count),
  ];
}

function toClients(scope: RuleScope, { watch, address }: Watched): string[] {
  const { family, words, host } = scope;
  const quotedPort = quotedDestinationPort(family);
  const isUnreachable = `${isPortUnreachable(family)} ${quotesProtocol(family, "udp")} ${quotedPort}`;
  const answering = { tcp: `${synAck} tcp sport`, udp: "udp sport" };
  const isUnserved = `meta l4proto . th sport != @${clientSetName("served", watch)}`;
  return [
    "tcp flags & (syn | rst) == 0 accept",
    'oifname "lo" accept',
    `${words.daddr} ${scope.state.probeSource} accept`,
    ...protocols.flatMap((protocol) => atPorts(watch, protocol, answering[protocol], note("answered", watch, "sport"))),
    ...atPorts(watch, "tcp", `${synRefusal} tcp sport`, note("refused", watch, "sport")),
    ...atPorts(watch, "udp", isUnreachable, renew("unreachable", watch, quotedPort)),
    ...address.follows.map(({ link }) => `${scope.hasMark(packetMark(host.marks, "returned", link))} accept`),
    `${synAck} ${isUnserved} add @${clientSetName("pending", watch)} { ${words.outbound} timeout ${notedSeconds}s }`,
    ...atPorts(watch, "udp", "udp sport", noteServed(watch, "sport")),
  ];
}

/** No rule if the watch has no port of this protocol. */
function atPorts({ ports }: ClientWatch, protocol: Protocol, field: string, action: string): string[] {
  const numbers = ports.map(partsOfPort).flatMap((port) => (port.protocol === protocol ? String(port.number) : []));
  return numbers.length === 0 ? [] : [`${field} ${oneOf(numbers)} ${action}`];
}

function renew(kind: ClientSet, watch: ClientWatch, key: string): string {
  return `update @${clientSetName(kind, watch)} { ${key} timeout ${notedSeconds}s }`;
}

function note(kind: ClientSet, watch: ClientWatch, port: "sport" | "dport"): string {
  return renew(kind, watch, `meta l4proto . th ${port}`);
}

function noteServed(watch: ClientWatch, port: "sport" | "dport"): string {
  return `add @${clientSetName("served", watch)} { meta l4proto . th ${port} timeout ${servedSeconds}s }`;
}
