/**
 * The guard table for balanced addresses (see guard-table.ts). Without the main table, this node's NAT would take a packet of a
 * peer's connection for the first of a new one, and the server would reset it.
 *
 * One chain gives such packets a traffic class, the main table removes the class, and a second chain drops the packets that still
 * have it. So the guard needs no bit of the mark, and the main table works without the guard.
 */
import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import { withinConnection } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { dnsPort } from "../nft/peer-protocol.ts";
import { familyWords } from "../nft/rule-family.ts";
import { balancedTable, type SetLayout } from "./layout.ts";

const unseen = '"ba70:2"';
/** The main table's rule. Every packet from an uplink meets it, unless connection tracking knows its flow. */
export const passGuard: string = `meta priority ${unseen} meta priority set none`;

/** A family has a guard only while a peer claims one of its addresses. */
export function balancedGuard(families: readonly AddressFamily[], { claimants, uplinks }: SetLayout): string {
  const commands = families.flatMap((family) => {
    const addresses = [...claimants.keys()].filter((address) => familyOf(address) === family);
    if (addresses.length === 0 || uplinks.length === 0) return [];
    const table = `${balancedTable(family)}_guard`;
    const fromOutside = `iifname ${oneOf(uplinks.map(({ name }) => `"${name}"`))} meta priority none`;
    return [
      `add table ${table} { flags owner; }`,
      `add chain ${table} unknown`,
      `add rule ${table} unknown ${withinConnection} meta priority set ${unseen}`,
      `add rule ${table} unknown udp dport != ${dnsPort} meta priority set ${unseen}`,
      `add chain ${table} before { type filter hook prerouting priority mangle - 2; policy accept; }`,
      `add rule ${table} before ct status confirmed accept`,
      `add rule ${table} before ${familyWords[family].daddr} ${oneOf(addresses)} ${fromOutside} ct state != untracked goto unknown`,
      `add chain ${table} after { type filter hook prerouting priority mangle; policy accept; }`,
      `add rule ${table} after meta priority ${unseen} drop`,
    ];
  });
  return `${commands.join("\n")}\n`;
}
