/**
 * Notes the attempts at addresses that move (src/core/clients/attempts.ts), in the table of a cluster's agent and in that of
 * floating addresses. The rules exist only around a move. They change no packet, and need no connection tracking.
 *
 * Each attempt passes through sets that have its addresses and ports:
 *
 *   TCP   SYN: waiting    SYN-ACK: begun    ACK: open        data: counted in `answered`
 *   UDP   arrival: begun  input: waiting    reply: replied, and counted in `answered`
 *
 * The host's reset or FIN moves an attempt from `waiting` or `open` to `rejected`. A forged SYN ends in `begun`, which nobody reads.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { type Port, partsOfPort, sortedPorts } from "../../../core/flow/port.ts";
import { when } from "./matches.ts";
import { oneOf } from "./one-of.ts";
import type { FamilyWords } from "./rule-family.ts";
import type { Chain } from "./table-update.ts";

export interface AttemptScope<R = never> {
  readonly words: FamilyWords;
  /** As the clients' packets have them at this host. */
  readonly addresses: readonly IpAddress[];
  /** Addresses that have moved away. Only the set `arrived` matters for them, and nearly all their packets come from a peer. */
  readonly departed?: readonly IpAddress[];
  /** Only attempts at these ports can fail. */
  readonly ports: readonly Port[];
  /** Matches of arriving packets that peers and baton's tests bring. */
  readonly indirect: readonly string[];
  /** Rules that accept the datagrams of flows that this host follows. */
  readonly followed?: readonly R[];
  /** Matches of leaving packets that another host has sent through this one. */
  readonly relayed: readonly string[];
  /** Matches of SYNs that leave for a peer: tests and returned ones, and those for which this host has no listener. */
  readonly handed?: { readonly copied: string; readonly offered: string };
}

/** The kernel sizes a new hash table by the low 16 bits of a set's size, so a set of this size begins small. */
const growing = 65_536;

/**
 * - `closing`: open connections whose client has sent its FIN. Data still answers them, but the server's FIN is no failure.
 * - `served`: the senders of answered attempts.
 * - `arrived`: the devices at which handshakes were completed or repeated, and datagrams came.
 * - `reached`: the addresses that got a SYN, or a datagram at a watched port.
 */
export const attemptSets = {
  waiting: { key: "attempt", size: 2_048, seconds: 5 },
  rejected: { key: "attempt", size: 2_048, seconds: 3 },
  begun: { key: "attempt", size: growing, seconds: 4 },
  open: { key: "attempt", size: 8_192, seconds: 6 },
  closing: { key: "attempt", size: 8_192, seconds: 4 },
  replied: { key: "attempt", size: growing, seconds: 120 },
  answered: { key: "port", size: growing, seconds: 60 },
  served: { key: "sender", size: 4_096, seconds: 30 },
  arrived: { key: "device", size: growing, seconds: 20 },
  reached: { key: "address", size: growing, seconds: 60 },
} as const;
export type AttemptSet = keyof typeof attemptSets;
type KeyKind = (typeof attemptSets)[AttemptSet]["key"];

export const attemptSetName = (words: FamilyWords, set: AttemptSet): string => words.named(`attempts_${set}`);

const flags = "tcp flags & (fin | syn | rst | ack)";

export function attemptSetDefinitions(scope: AttemptScope<unknown>): [name: string, definition: string][] {
  const { words, addresses, departed = [] } = scope;
  const address = words.addressType;
  const port = `${address} . inet_proto . inet_service`;
  const types: Readonly<Record<KeyKind, string>> = {
    address,
    port,
    device: `${port} . ifname`,
    sender: `${port} . ${address}`,
    attempt: `${port} . ${address} . inet_service`,
  };
  return Object.entries(addresses.length + departed.length === 0 ? {} : attemptSets).map(([set, { key, size }]) => [
    attemptSetName(words, set as AttemptSet),
    `type ${types[key]}; size ${size}; flags dynamic,timeout`,
  ]);
}

/** The matches and statements for the packets of one direction. */
function statementsFor(words: FamilyWords, direction: "inbound" | "outbound") {
  const [own, other, ownPort, otherPort] =
    direction === "inbound"
      ? [words.daddr, words.saddr, "dport", "sport"]
      : [words.saddr, words.daddr, "sport", "dport"];
  const port = `${own} . meta l4proto . th ${ownPort}`;
  const keys: Readonly<Record<KeyKind, string>> = {
    address: own,
    port,
    device: `${port} . iifname`,
    sender: `${port} . ${other}`,
    attempt: `${port} . ${other} . th ${otherPort}`,
  };
  const keyOf = (set: AttemptSet): string => keys[attemptSets[set].key];
  const at = (set: AttemptSet): string => `@${attemptSetName(words, set)}`;
  const note = (set: AttemptSet, more = ""): string =>
    `update ${at(set)} { ${keyOf(set)} timeout ${attemptSets[set].seconds}s${more} }`;
  const has = (set: AttemptSet): string => `${keyOf(set)} ${at(set)}`;
  const forget = (set: AttemptSet): string => `delete ${at(set)} { ${keyOf(set)} }`;
  return {
    has,
    forget,
    note,
    lacks: (set: AttemptSet): string => `${keyOf(set)} != ${at(set)}`,
    /** Matches an attempt of the set, and removes it. */
    take: (set: AttemptSet): string => `${has(set)} ${forget(set)}`,
    count: `${note("answered", " counter")} ${note("served", " counter")}`,
  };
}

export function attemptChains<R>(scope: AttemptScope<R>): Chain<string | R>[] {
  const { words, addresses, departed = [], followed = [], handed } = scope;
  const { saddr, daddr } = words;
  const name = (chain: string): string => words.named(`attempts_${chain}`);
  const hooked = (chain: string, hook: string, rules: readonly (string | R)[]): Chain<string | R>[] =>
    rules.length === 0 ? [] : [{ name: name(chain), hook: `type filter hook ${hook}`, rules }];
  const branch = (field: string, own: readonly IpAddress[], chain: string): string[] =>
    own.length === 0 ? [] : [`${field} ${oneOf(own)} goto ${name(chain)}`];
  const { has, note } = statementsFor(words, "inbound");
  const isCounting = addresses.length > 0;
  return [
    ...hooked("prerouting", "prerouting priority raw - 6", [
      ...followed,
      ...branch(daddr, addresses, "arriving"),
      ...branch(daddr, departed, "arriving_late"),
    ]),
    // Only here is it certain that a datagram is not for an earlier holder. The host's firewall comes later.
    ...hooked(
      "input",
      "input priority mangle + 10",
      when(
        isCounting && portsOf(scope, "udp", "dport").length > 0,
        `meta l4proto udp ${has("replied")} ${note("replied")} accept`,
        `meta l4proto udp ${has("begun")} ${note("waiting")}`,
      ),
    ),
    // After the rules that drop the refusals of offers, and those that give copies for peers their code.
    ...hooked("postrouting", `postrouting priority srcnat + ${handed ? 22 : 17}`, [
      ...branch(saddr, addresses, "leaving"),
      ...branch(saddr, departed, "leaving_late"),
      ...when(isCounting, `${flags} == syn ${has("waiting")} goto ${name("passed")}`),
    ]),
    ...when(
      isCounting,
      { name: name("arriving"), rules: arriving(scope) },
      { name: name("leaving"), rules: leaving(scope) },
      { name: name("passed"), rules: passed(scope) },
    ),
    ...when(
      departed.length > 0,
      { name: name("arriving_late"), rules: arrivingLate(scope) },
      { name: name("leaving_late"), rules: leavingLate(scope) },
    ),
  ];
}

function passed({ words, handed }: AttemptScope<unknown>): string[] {
  const { note, forget } = statementsFor(words, "inbound");
  return [
    ...(handed ? [`${handed.copied} accept`] : []),
    // A peer or a real server of IPVS answers this SYN past this host.
    `meta l4proto tcp ${forget("waiting")}`,
    ...(handed ? [`${handed.offered} meta l4proto tcp ${note("rejected")} accept`] : []),
    `meta l4proto tcp ${note("begun")}`,
  ];
}

function acceptIndirect({ indirect }: AttemptScope<unknown>): string[] {
  return [...new Set(indirect), 'iifname "lo"'].map((match) => `${match} accept`);
}

function arrivingLate(scope: AttemptScope<unknown>): string[] {
  const { has, note, take } = statementsFor(scope.words, "inbound");
  return [
    ...acceptIndirect(scope),
    `${flags} == ack ${take("begun")} ${note("arrived")}`,
    `${flags} == syn ${has("begun")} ${note("arrived")}`,
    ...portsOf(scope, "udp", "dport").map((match) => `${match} ${note("arrived")}`),
  ];
}

/** A datagram from before the move may get its reply only now. It must not look failed if the address returns at once. */
function leavingLate({ words }: AttemptScope<unknown>): string[] {
  const { note, forget } = statementsFor(words, "outbound");
  return [`meta l4proto udp ${forget("waiting")} accept`, `${flags} == (syn | ack) ${note("begun")}`];
}

function arriving(scope: AttemptScope<unknown>): string[] {
  const { has, lacks, note, take } = statementsFor(scope.words, "inbound");
  return [
    // Nearly all packets are within a connection, and end here.
    `${flags} == ack ${lacks("begun")} accept`,
    `tcp flags & (fin | rst) != 0 ${take("open")} tcp flags & rst == 0 ${note("closing")} accept`,
    ...acceptIndirect(scope),
    `${flags} == ack ${take("begun")} ${note("arrived")} ${note("open")} accept`,
    `${flags} == syn ${note("reached")}`,
    // A repeated SYN may have crossed its answer, or the answer gets lost. Only a real client repeats it.
    `${flags} == syn ${has("begun")} ${note("arrived")} accept`,
    ...portsOf(scope, "tcp", "dport").map((match) => `${flags} == syn ${match} ${note("waiting")}`),
    ...portsOf(scope, "udp", "dport").map((match) => `${match} ${note("reached")} ${note("arrived")} ${note("begun")}`),
  ];
}

function leaving(scope: AttemptScope<unknown>): string[] {
  const { has, lacks, note, take, forget, count } = statementsFor(scope.words, "outbound");
  const isUdp = "meta l4proto udp";
  return [
    ...scope.relayed.map((match) => `${match} ${flags} == ack accept`),
    `${flags} == ack ${lacks("open")} ${lacks("closing")} accept`,
    `${flags} == (syn | ack) ${forget("waiting")}`,
    `${isUdp} ${forget("waiting")}`,
    ...scope.relayed.map((match) => `${match} ${forget("begun")} accept`),
    `${isUdp} ${has("replied")} accept`,
    `${isUdp} ${has("begun")} ${count}`,
    `${isUdp} ${take("begun")} ${note("replied")}`,
    `${flags} == (syn | ack) ${note("begun")} accept`,
    // Linux sets this flag in the last segment of each write.
    ...(["open", "closing"] as const).map((set) => `tcp flags & psh != 0 ${take(set)} ${count}`),
    ...portsOf(scope, "tcp", "sport").flatMap((match) => [
      `tcp flags & rst != 0 ${match} ${take("waiting")} ${note("rejected")}`,
      `tcp flags & (fin | rst) != 0 ${match} ${has("open")} ${note("rejected")}`,
    ]),
    `tcp flags & (fin | rst) != 0 ${forget("open")}`,
  ];
}

/** One match, or none if the scope has no port of the protocol. */
function portsOf({ ports }: AttemptScope<unknown>, protocol: Protocol, field: "sport" | "dport"): string[] {
  const numbers = sortedPorts(ports)
    .map(partsOfPort)
    .flatMap((port) => (port.protocol === protocol ? port.number : []));
  return numbers.length === 0 ? [] : [`${protocol} ${field} ${oneOf(numbers)}`];
}
