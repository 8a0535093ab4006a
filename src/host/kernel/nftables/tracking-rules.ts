/** Finds out what the rules of other programs on this host do with connection tracking. */
import type { AddressFamily } from "../../../core/flow/address.ts";
import { readKernelText } from "../../../runtime/kernel-text.ts";
import { concatBytes, decodeAttributes, textAttribute } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { nftHeaderBytes, nftMessage, tableField } from "./nft-message.ts";
import type { RulesetMemo } from "./ruleset-memo.ts";

export interface ForeignTracking {
  /** True for a stateful firewall and for address translation. Both break connections that are not tracked. */
  readonly needs: boolean;
  /** True if some packets may be exempt from tracking. */
  readonly exempts: boolean;
}

interface ForeignRule {
  /** NFPROTO_* of its table. */
  readonly family: number;
  readonly expressions: Buffer;
}

/** `inet`, and `ip` or `ip6`. */
const tableFamilies: Readonly<Record<AddressFamily, readonly number[]>> = { 4: [1, 2], 6: [1, 10] };
/** All zero: rules of every family. */
const header = new Uint8Array(nftHeaderBytes);
const expressionsField = 4;
/** Expressions of nftables, and matches and targets of iptables, all have their name in this attribute. */
const nameField = 1;
const encoded = (names: readonly string[]): Buffer[] =>
  names.map((name) => Buffer.from(textAttribute(nameField, name)));
const needing = encoded([
  ...["ct", "nat", "masq", "redir", "connlimit", "synproxy"],
  ...["conntrack", "state", "connmark", "CONNMARK", "connbytes", "SNAT", "DNAT", "MASQUERADE", "REDIRECT", "NETMAP"],
]);
const exempting = encoded(["notrack", "CT", "NOTRACK"]);
const diverting = encoded(["tproxy", "TPROXY"]);

/**
 * @param socket of the family netfilter
 * @throws KernelError if the kernel refuses the listing
 */
export function readForeignTracking(socket: NetlinkSocket, memo?: RulesetMemo<ForeignTracking>): ForeignTracking {
  if (hasLegacyTables()) return { needs: true, exempts: true };
  return memo?.get(socket, () => readRules(socket)) ?? readRules(socket);
}

/** Whether the kernel surely tracks all packets of the family for other programs. @throws KernelError */
export function tracksEveryPacket(socket: NetlinkSocket, family: AddressFamily): boolean {
  if (hasLegacyTables()) return false;
  const rules = listForeignRules(socket);
  const ofFamily = rules.filter((rule) => tableFamilies[family].includes(rule.family));
  return hasAny(ofFamily, needing) && !hasAny(rules, exempting);
}

/** Whether a rule may give packets to a socket with another port, without translating them. @throws KernelError */
export function mayDivert(socket: NetlinkSocket): boolean {
  return hasLegacyTables() || hasAny(listForeignRules(socket), diverting);
}

function readRules(socket: NetlinkSocket): ForeignTracking {
  const rules = listForeignRules(socket);
  return { needs: hasAny(rules, needing), exempts: hasAny(rules, exempting) };
}

/** Asks for one table at a time, because baton's own may have tens of thousands of rules. */
function listForeignRules(socket: NetlinkSocket): ForeignRule[] {
  return socket.dump(nftMessage.getTable, header, "list the tables of nftables").flatMap(({ payload }) => {
    const family = payload[0] ?? 0;
    const name = decodeAttributes(payload.subarray(header.length))?.text(tableField);
    if (name === undefined || name.startsWith("baton")) return [];
    const request = concatBytes([Uint8Array.of(family, 0, 0, 0), textAttribute(tableField, name)]);
    return socket.dump(nftMessage.getRule, request, "list the rules of nftables").map((rule) => {
      const expressions = decodeAttributes(rule.payload.subarray(header.length))?.bytes(expressionsField);
      return { family, expressions: Buffer.from(expressions ?? []) };
    });
  });
}

function hasAny(rules: readonly ForeignRule[], names: readonly Buffer[]): boolean {
  return rules.some(({ expressions }) => names.some((name) => expressions.includes(name)));
}

/** Netlink does not list the rules of iptables-legacy, so each of its tables counts. */
function hasLegacyTables(): boolean {
  return ["ip", "ip6"].some((family) => readKernelText(`/proc/net/${family}_tables_names`) !== "");
}
