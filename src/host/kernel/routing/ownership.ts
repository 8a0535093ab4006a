/**
 * Which routes and routing rules are baton's.
 *
 * systemd-networkd deletes those that it has not made, unless they have the kernel's protocol number. So baton uses that
 * number wherever it can recognise them otherwise. The others, and all of version 0.3.0, have {@link batonProtocol}.
 */
import { blackholeTable } from "../../dataplane/agent/forwarding-limits.ts";
import { isAgentTable } from "../../dataplane/agent/routing.ts";
import { isFloatingTable } from "../../dataplane/floating/layout.ts";
import { markLayout } from "../../dataplane/nft/mark.ts";
import { batonProtocol } from "./rtnetlink.ts";

export const kernelProtocol = 2;

interface RouteOrRule {
  readonly table: number;
  readonly mask?: number;
}

/** Rules for return traffic select a table of the host. They compare twelve contiguous bits of the mark. */
export function protocolFor({ table, mask = 0 }: RouteOrRule): number {
  // Version 0.3.0 must delete these rules after a downgrade. Without `src_valid_mark`, they would drop followed packets.
  if (table === blackholeTable) return batonProtocol;
  const isRecognisable = isAgentTable(table) || isFloatingTable(table) || markLayout(mask) !== undefined;
  return isRecognisable ? kernelProtocol : batonProtocol;
}

export function isOwn(listed: RouteOrRule & { readonly protocol: number }): boolean {
  return listed.protocol === batonProtocol || isCurrent(listed);
}

/** Whether it is baton's, and needs no other number. */
export function isCurrent(listed: RouteOrRule & { readonly protocol: number }): boolean {
  return listed.protocol === protocolFor(listed);
}
