/**
 * The table that exists while a process resets translated connections. It recognises them by their addresses and ports,
 * so it needs no marks and no other table. The kernel removes it when the process closes its socket or dies.
 */
import { addressFamilies, familyOf } from "../../../core/flow/address.ts";
import { type ConntrackRecord, isTranslatedByIpvs, type Tuple } from "../../../core/flow/observe.ts";
import { familyWords } from "./rule-family.ts";

/** Each cut that runs on a host, and each round of keep-alive packets, takes one of these nflog groups. */
export const cutGroups = { first: 7720, count: 16 } as const;

/** Before connection tracking, and after the rules that restore the addresses of a tunnel's packets. */
const priority = "raw + 10";

const tableOf = (group: number): string => `inet baton_cut_${group}`;

/**
 * Packets of both ends go to the group, because the process needs their sequence numbers. The process's own segments have
 * their final addresses, so the host must not translate them. Those that it sends through IPVS have the client's addresses.
 */
export function cutTable(group: number): string {
  const table = tableOf(group);
  const hooks = ["prerouting", "output"];
  const rules = addressFamilies.flatMap((family) => {
    const { saddr, daddr, addressType } = familyWords[family];
    const source = `${saddr} . tcp sport`;
    const destination = `${daddr} . tcp dport`;
    const set = `ends${family}`;
    return [
      ...[set, `balanced${family}`].map(
        (name) => `add set ${table} ${name} { type ${addressType} . inet_service . ${addressType} . inet_service; }`,
      ),
      `add rule ${table} output ${source} . ${destination} @balanced${family} notrack accept`,
      ...hooks.map((hook) => `add rule ${table} ${hook} ${source} . ${destination} @${set} log group ${group} drop`),
      `add rule ${table} output ${destination} . ${source} @${set} notrack`,
    ];
  });
  const chains = hooks.map((hook) => `add chain ${table} ${hook} { type filter hook ${hook} priority ${priority}; }`);
  return [`add table ${table} { flags owner; }`, ...chains, ...rules, ""].join("\n");
}

/** Adds connections to the group's table. */
export function catchConnections(group: number, connections: readonly ConntrackRecord[]): string {
  const ends = connections.flatMap(({ original, reply }) => [original, reply]);
  const ofIpvs = connections.filter(isTranslatedByIpvs).map(({ original }) => original);
  return addTuples(group, "ends", ends) + addTuples(group, "balanced", ofIpvs);
}

function addTuples(group: number, set: string, tuples: readonly Tuple[]): string {
  const commands = [...Map.groupBy(tuples, ({ source }) => familyOf(source))].map(([family, own]) => {
    const keys = own.map((one) => `${one.source} . ${one.sourcePort} . ${one.destination} . ${one.destinationPort}`);
    return `add element ${tableOf(group)} ${set}${family} { ${keys.join(", ")} }\n`;
  });
  return commands.join("");
}
