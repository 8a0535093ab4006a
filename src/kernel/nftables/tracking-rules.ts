/** Finds out whether rules of other programs on this host depend on connection tracking. */
import { readFileSync } from "node:fs";
import { decodeAttributes, textAttribute } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { nftHeaderBytes, nftMessage } from "./nft-message.ts";

/** All zero: rules of every family. */
const header = new Uint8Array(nftHeaderBytes);
const ruleField = { table: 1, expressions: 4 } as const;
/** Expressions of nftables, and matches and targets of iptables, all have their name in this attribute. */
const nameField = 1;
const ofNftables = ["ct", "nat", "masq", "redir"];
const ofIptables = ["conntrack", "state", "connmark", "SNAT", "DNAT", "MASQUERADE", "REDIRECT"];
const encodedNames = [...ofNftables, ...ofIptables].map((name) => Buffer.from(textAttribute(nameField, name)));

/**
 * True for a stateful firewall and for address translation. Both break connections that are not tracked.
 * @param socket of the family netfilter
 */
export function othersNeedTracking(socket: NetlinkSocket): boolean {
  if (hasLegacyTables()) return true;
  const rules = socket.tryDump(nftMessage.getRule, header, "list the rules of nftables");
  if (!rules.ok) return false;
  return rules.messages.some(({ payload }) => {
    const rule = decodeAttributes(payload.subarray(header.length));
    if (rule === undefined || rule.text(ruleField.table)?.startsWith("baton")) return false;
    const expressions = Buffer.from(rule.bytes(ruleField.expressions) ?? []);
    return encodedNames.some((name) => expressions.includes(name));
  });
}

/** Netlink does not list the rules of iptables-legacy, so each of its tables counts. */
function hasLegacyTables(): boolean {
  return ["ip", "ip6"].some((family) => {
    try {
      return readFileSync(`/proc/net/${family}_tables_names`).length > 0;
    } catch {
      return false;
    }
  });
}
