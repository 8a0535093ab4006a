/** The rules that decide which connections the kernel tracks for baton. It tracks none while no rule uses `ct`. */
import { familyOf } from "../../../core/flow/address.ts";
import { partsOfPort } from "../../../core/flow/port.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** No packet passes this chain, because it has no hook. */
export function trackingChain({ tracks }: RuleScope): Chain {
  return { name: "tracking", rules: tracks === "nothing" ? [] : ["ct state invalid counter"] };
}

/** Before connection tracking. `own`: the port of this host in the packets of the hook. */
export function exemptions(scope: RuleScope, own: "sport" | "dport"): string[] {
  const { saddr, daddr, loopback, isFamily } = scope.words;
  const { host, state, tracks } = scope;
  if (!host.trackExternalOnly || state.fabric.length === 0 || tracks === "nothing") return [];
  if (tracks === "ports") {
    const ports = (host.trackedAtRest ?? []).map((port) => partsOfPort(port).number).join(", ");
    return [`${isFamily} meta l4proto != udp notrack`, `${isFamily} udp ${own} != { ${ports} } notrack`];
  }
  const tracked = (host.trackedInFabric ?? []).filter((address) => familyOf(address) === scope.family).join(", ");
  const others = tracked === "" ? "" : `${own === "sport" ? saddr : daddr} != { ${tracked} } `;
  // Only this address: containers reach Docker's DNS server at 127.0.0.11 through address translation.
  return [
    `${saddr} ${loopback} ${daddr} ${loopback} notrack`,
    `${saddr} ${scope.fabric} ${daddr} ${scope.fabric} ${others}notrack`,
  ];
}
