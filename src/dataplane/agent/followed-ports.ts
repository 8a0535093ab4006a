/** The UDP ports whose flows stay with their owner, as a match of nftables. */
import { defaultUdpPolicy } from "../../api/udp-policy.ts";
import type { LinkId } from "../../node/state.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Matches the ports whose flows stay with the owner: "" for all, undefined for none. */
export function followedPorts(scope: RuleScope, link: LinkId, field: "dport" | "sport" = "dport"): string | undefined {
  const { flows, exceptPorts } = scope.linkOf(link)?.udp ?? defaultUdpPolicy;
  const ports = `{ ${exceptPorts.join(", ")} } `;
  if (flows === "follow") return exceptPorts.length === 0 ? "" : `udp ${field} != ${ports}`;
  return exceptPorts.length === 0 ? undefined : `udp ${field} ${ports}`;
}
