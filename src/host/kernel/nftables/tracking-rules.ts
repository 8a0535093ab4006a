/** Finds out what the rules of other programs on this host do with connection tracking. */
import { readKernelText } from "../../../runtime/kernel-text.ts";
import { decodeAttributes, textAttribute } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { nftHeaderBytes, nftMessage } from "./nft-message.ts";
import type { RulesetMemo } from "./ruleset-memo.ts";

export interface ForeignTracking {
  /** True for a stateful firewall and for address translation. Both break connections that are not tracked. */
  readonly needs: boolean;
  /** True if some packets may be exempt from tracking. */
  readonly exempts: boolean;
}

/** All zero: rules of every family. */
const header = new Uint8Array(nftHeaderBytes);
const ruleField = { table: 1, expressions: 4 } as const;
/** Expressions of nftables, and matches and targets of iptables, all have their name in this attribute. */
const nameField = 1;
const encoded = (names: readonly string[]): Buffer[] =>
  names.map((name) => Buffer.from(textAttribute(nameField, name)));
const needing = encoded([
  ...["ct", "nat", "masq", "redir", "connlimit", "synproxy"],
  ...["conntrack", "state", "connmark", "CONNMARK", "connbytes", "SNAT", "DNAT", "MASQUERADE", "REDIRECT", "NETMAP"],
]);
const exempting = encoded(["notrack", "CT", "NOTRACK"]);

/**
 * @param socket of the family netfilter
 * @throws KernelError if the kernel refuses the listing
 */
export function readForeignTracking(socket: NetlinkSocket, memo?: RulesetMemo<ForeignTracking>): ForeignTracking {
  if (hasLegacyTables()) return { needs: true, exempts: true };
  return memo?.get(socket, () => readRules(socket)) ?? readRules(socket);
}

function readRules(socket: NetlinkSocket): ForeignTracking {
  const rules = socket.dump(nftMessage.getRule, header, "list the rules of nftables");
  const foreign = rules.flatMap(({ payload }) => {
    const rule = decodeAttributes(payload.subarray(header.length));
    if (rule === undefined || rule.text(ruleField.table)?.startsWith("baton")) return [];
    return [Buffer.from(rule.bytes(ruleField.expressions) ?? [])];
  });
  const hasAny = (names: readonly Buffer[]): boolean =>
    foreign.some((expressions) => names.some((name) => expressions.includes(name)));
  return { needs: hasAny(needing), exempts: hasAny(exempting) };
}

/** Netlink does not list the rules of iptables-legacy, so each of its tables counts. */
function hasLegacyTables(): boolean {
  return ["ip", "ip6"].some((family) => readKernelText(`/proc/net/${family}_tables_names`) !== "");
}
