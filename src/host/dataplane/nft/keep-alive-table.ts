/**
 * The table that exists while a process sends keep-alive packets on other programs' connections, and the probes that belong to it.
 *
 * Only the server's end knows a connection's numbers. It tells them in its answer to a segment outside its window (resets.ts).
 * A probe for a socket of this host has loopback addresses until the last hook, so no other rule takes it for a client's packet.
 */
import type { AddressFamily, IpAddress } from "../../../core/flow/address.ts";
import { reversed, type Tuple } from "../../../core/flow/observe.ts";
import { type TcpPacket, tcpFlags } from "../packets/packet.ts";
import { familyWords } from "./rule-family.ts";
import { removeTable } from "./table-update.ts";

export interface KeepAliveRound {
  readonly family: AddressFamily;
  readonly group: number;
  /** 32 random bits: the acknowledgement number of every probe. */
  readonly tag: number;
}

export interface ProbedEnd {
  /** Of the packets that the server's end sends, before this host's NAT. */
  readonly tuple: Tuple;
  readonly isSocket: boolean;
  /** Of its probe: 32 random bits that no other probe of the batch has. */
  readonly sequence: number;
}

const loopbacks = { 4: "127.0.0.1", 6: "::1" } as Readonly<Record<AddressFamily, IpAddress>>;
const lastPriority = 2_147_483_647;

/** The maps that give a probe its addresses, each with the field of the probed end's tuple. */
const restored = { peers: "destination", locals: "source" } as const;

const tableOf = ({ family, group }: KeepAliveRound): string => `${familyWords[family].ip} baton_keep_alive_${group}`;

export function removeKeepAliveTable(round: KeepAliveRound): string {
  return removeTable(tableOf(round));
}

/** Removes every such table in the output of `list chains`. */
export function removeKeepAliveTables(listing: string): string {
  return (listing.match(/(?<=^table )ip6? baton_keep_alive_\d+/gm) ?? []).map(removeTable).join("");
}

/** The table has no owner, because the kernel would then refuse a saved firewall that contains it. */
export function keepAliveTable(round: KeepAliveRound): string {
  const { family, group, tag } = round;
  const { saddr, daddr, addressType } = familyWords[family];
  const ends = `${saddr} . tcp sport . ${daddr} . tcp dport`;
  const answers = [
    // The connection has ended since the listing.
    `tcp sequence ${tag} tcp flags == rst drop`,
    `${ends} @awaited delete @awaited { ${ends} } log group ${group}`,
  ];
  const isProbe = `tcp ackseq ${tag} tcp doff 5 tcp flags == ack`;
  const chains = [
    ["prerouting", "raw + 5", answers],
    ["output", "raw + 5", [`${isProbe} notrack accept`, ...answers]],
    [
      "input",
      lastPriority,
      [
        `${daddr} ${loopbacks[family]} ${isProbe} ${saddr} set tcp sequence map @peers ${daddr} set tcp sequence map @locals`,
      ],
    ],
  ] as const;
  const table = tableOf(round);
  return [
    `${removeKeepAliveTable(round)}add table ${table}`,
    `add set ${table} awaited { type ${addressType} . inet_service . ${addressType} . inet_service; flags dynamic; }`,
    ...Object.keys(restored).map((map) => `add map ${table} ${map} { typeof tcp sequence : ${saddr}; }`),
    ...chains.flatMap(([hook, priority, rules]) => [
      `add chain ${table} ${hook} { type filter hook ${hook} priority ${priority}; }`,
      ...rules.map((rule) => `add rule ${table} ${hook} ${rule}`),
    ]),
    "",
  ].join("\n");
}

/** Replaces the last batch. */
export function awaitAnswers(round: KeepAliveRound, batch: readonly ProbedEnd[]): string {
  const table = tableOf(round);
  const keys = batch.map(({ tuple }) =>
    [tuple.source, tuple.sourcePort, tuple.destination, tuple.destinationPort].join(" . "),
  );
  return [
    `flush set ${table} awaited`,
    `add element ${table} awaited { ${keys.join(", ")} }`,
    ...Object.entries(restored).flatMap(([map, field]) => [
      `flush map ${table} ${map}`,
      `add element ${table} ${map} { ${batch.map(({ tuple, sequence }) => `${sequence} : ${tuple[field]}`).join(", ")} }`,
    ]),
    "",
  ].join("\n");
}

export function probeFor({ family, tag }: KeepAliveRound, { tuple, isSocket, sequence }: ProbedEnd): TcpPacket {
  const loopback = loopbacks[family];
  const ends = { ...reversed(tuple), ...(isSocket && { source: loopback, destination: loopback }) };
  return { ...ends, sequence, acknowledgement: tag, flags: tcpFlags.ack, payload: new Uint8Array() };
}
