/**
 * A table that counts, for each address, who sends the first FIN or reset of some TCP connections. It changes no packet, and needs
 * no connection tracking. A connection leaves the set `open` with that packet, so it counts once.
 *
 * It also counts, for each port, the server's FINs that don't come right after an answer. A server that dies sends such FINs
 * (src/core/flow/server-stop.ts). An answer is the first data with a new acknowledgement number, and a FIN right after it has the
 * same number. Those numbers begin at random, so they tell the connections apart too.
 *
 * The table is `baton_ends` in a cluster, and `baton_pair_ends` in a pair. It watches the connections of the agent's first
 * listing after the move. So a connection that ends before that listing is in no report.
 */
import { type EndKind, endKinds } from "../../../core/api/remap.ts";
import { type AddressFamily, addressFamilies } from "../../../core/flow/address.ts";
import { familyWords } from "./rule-family.ts";

/** The agent does nothing else while it adds them, which took 0.03 ms each on a busy machine. */
export const watchedMax = 5_000;
const addressesMax = 65_535;
/** A server closes a connection within microseconds of its last answer. Every kernel's timer has a tick within this time. */
const answeredMs = 10;
/** Further data with the same number is no answer for this long. So a download has few moments in which its FIN does not count. */
const acknowledgedMs = 2_000;
/** While a set of numbers is full, no data counts as an answer. */
const numbersMax = 65_535;
/** Only the numbers expire. But the kernel lists the rules with a timeout of 0, and refuses their copy for a set without this flag. */
const flags = "flags dynamic,timeout";

/** The elements of `open` are: address, client, client's port, port. Those of `closedAbruptly` are: address, port. */
export const endSet = (kind: EndKind | "open" | "closedAbruptly", family: AddressFamily): string =>
  `${kind.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}${family}`;

/** A socket's packets have its ends at `input` and `output`. A translated connection has its own outside the host's NAT. */
const hooks = {
  sockets: [
    ["input", "filter + 20", "arriving"],
    ["output", "mangle - 5", "leaving"],
  ],
  translated: [
    ["prerouting", "dstnat - 5", "arriving"],
    ["postrouting", "srcnat + 5", "leaving"],
  ],
} as const;

/** PSH marks the end of what a program has written. */
const flagsOfChain = { arriving: "fin | rst", leaving: "fin | rst | psh" } as const;

/** It sees the packets of sockets. */
export function endTable(table: string): string {
  const lines = [
    ...hookedChains(table, "sockets"),
    ...["acknowledged", "answered"].map(
      (set) => `add set ${table} ${set} { typeof tcp ackseq; ${flags}; size ${numbersMax}; }`,
    ),
    ...addressFamilies.flatMap((family) => [...setsOf(table, family), answerRule(table, family)]),
    `add rule ${table} leaving tcp flags & (fin | rst) == 0 accept`,
    ...addressFamilies.flatMap((family) => endRules(table, family)),
  ];
  return `${lines.join("\n")}\n`;
}

/** Lets the table see translated connections too. Each hook costs every packet of the host some time. */
export function translatedEndHooks(table: string): string {
  return `${hookedChains(table, "translated").join("\n")}\n`;
}

function hookedChains(table: string, kind: keyof typeof hooks): string[] {
  return [
    `add table ${table} { flags owner; }`,
    ...hooks[kind].flatMap(([hook, priority, chain]) => [
      `add chain ${table} ${chain}`,
      `add chain ${table} ${hook} { type filter hook ${hook} priority ${priority}; }`,
      `add rule ${table} ${hook} tcp flags & (${flagsOfChain[chain]}) != 0 goto ${chain}`,
    ]),
  ];
}

function setsOf(table: string, family: AddressFamily): string[] {
  const { addressType: type } = familyWords[family];
  const set = (name: Parameters<typeof endSet>[0], key: string, size: number): string =>
    `add set ${table} ${endSet(name, family)} { type ${key}; ${flags}; size ${size}; }`;
  return [
    set("open", `${type} . ${type} . inet_service . inet_service`, 2 * watchedMax),
    ...endKinds.map((kind) => set(kind, type, addressesMax)),
    set("closedAbruptly", `${type} . inet_service`, addressesMax),
  ];
}

function answerRule(table: string, family: AddressFamily): string {
  const { saddr, outbound } = familyWords[family];
  return (
    `add rule ${table} leaving tcp flags & psh == psh tcp ackseq != @acknowledged ` +
    `${saddr} . ${outbound} @${endSet("open", family)} add @acknowledged { tcp ackseq timeout ${acknowledgedMs}ms } ` +
    `add @answered { tcp ackseq timeout ${answeredMs}ms }`
  );
}

function endRules(table: string, family: AddressFamily): string[] {
  const { saddr, daddr, inbound, outbound } = familyWords[family];
  const open = endSet("open", family);
  const count = (chain: string, own: string, others: string, flag: string, kind: EndKind): string =>
    `add rule ${table} ${chain} tcp flags & ${flag} == ${flag} ${own} . ${others} @${open} ` +
    `delete @${open} { ${own} . ${others} } update @${endSet(kind, family)} { ${own} counter } accept`;
  return [
    count("arriving", daddr, inbound, "rst", "resetByClient"),
    count("arriving", daddr, inbound, "fin", "closedByClient"),
    count("leaving", saddr, outbound, "rst", "resetByServer"),
    `add rule ${table} leaving tcp flags & fin == fin ${saddr} . ${outbound} @${open} tcp ackseq != @answered ` +
      `update @${endSet("closedAbruptly", family)} { ${saddr} . tcp sport counter }`,
    count("leaving", saddr, outbound, "fin", "closedByServer"),
  ];
}
