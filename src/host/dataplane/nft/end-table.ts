/**
 * A table that counts, for each address, who sends the first FIN or reset of some TCP connections. It changes no packet, and needs
 * no connection tracking. A connection leaves the set `open` with that packet, so it counts once.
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
/** No element expires. But the kernel lists the rules with a timeout of 0, and refuses their copy for a set without this flag. */
const flags = "flags dynamic,timeout";

/** The elements of `open` are: address, client, client's port, port. */
export const endSet = (kind: EndKind | "open", family: AddressFamily): string =>
  `${kind.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}${family}`;

/** A socket's packets have its ends at `input` and `output`. A translated connection has its own outside the host's NAT. */
const hooks = [
  ["prerouting", "dstnat - 5", "arriving"],
  ["input", "filter + 20", "arriving"],
  ["output", "mangle - 5", "leaving"],
  ["postrouting", "srcnat + 5", "leaving"],
] as const;

export function endTable(table: string): string {
  const lines = [
    `add table ${table} { flags owner; }`,
    `add chain ${table} arriving`,
    `add chain ${table} leaving`,
    ...addressFamilies.flatMap((family) => ofFamily(table, family)),
    ...hooks.flatMap(([hook, priority, chain]) => [
      `add chain ${table} ${hook} { type filter hook ${hook} priority ${priority}; }`,
      `add rule ${table} ${hook} tcp flags & (fin | rst) != 0 goto ${chain}`,
    ]),
  ];
  return `${lines.join("\n")}\n`;
}

function ofFamily(table: string, family: AddressFamily): string[] {
  const { saddr, daddr, inbound, outbound, addressType: type } = familyWords[family];
  const open = endSet("open", family);
  const count = (chain: string, own: string, others: string, flag: string, kind: EndKind): string =>
    `add rule ${table} ${chain} tcp flags & ${flag} == ${flag} ${own} . ${others} @${open} ` +
    `delete @${open} { ${own} . ${others} } update @${endSet(kind, family)} { ${own} counter } accept`;
  return [
    `add set ${table} ${open} { type ${type} . ${type} . inet_service . inet_service; ${flags}; size ${2 * watchedMax}; }`,
    ...endKinds.map(
      (kind) => `add set ${table} ${endSet(kind, family)} { type ${type}; ${flags}; size ${addressesMax}; }`,
    ),
    count("arriving", daddr, inbound, "rst", "resetByClient"),
    count("arriving", daddr, inbound, "fin", "closedByClient"),
    count("leaving", saddr, outbound, "rst", "resetByServer"),
    count("leaving", saddr, outbound, "fin", "closedByServer"),
  ];
}
