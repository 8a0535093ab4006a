/** The UDP ports whose flows stay with their owner, as a match of nftables. */
import { defaultUdpPolicy } from "../../../core/api/udp-policy.ts";
import type { LinkId } from "../../../core/node/state.ts";
import { oneOf } from "../nft/one-of.ts";
import type { RuleScope } from "./rule-scope.ts";

/** The port that the client has asked, after the host's NAT may have changed it. */
export const askedPort = "ct original proto-dst";

type PortField = "dport" | "sport" | typeof askedPort;

/** Matches the ports whose flows stay with the owner: "" for all, undefined for none. */
export function followedPorts(scope: RuleScope, link: LinkId, field: PortField = "dport"): string | undefined {
  const { flows, exceptPorts } = scope.linkOf(link)?.udp ?? defaultUdpPolicy;
  const ports = `${oneOf(exceptPorts)} `;
  const port = field === askedPort ? field : `udp ${field}`;
  if (flows === "follow") return exceptPorts.length === 0 ? "" : `${port} != ${ports}`;
  return exceptPorts.length === 0 ? undefined : `${port} ${ports}`;
}
