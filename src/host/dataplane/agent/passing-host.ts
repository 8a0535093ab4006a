/** Matches for a host that passes traffic on: the networks of its backends, and its IPVS services. */

import { formatPrefix, type IpAddress, type Prefix, prefixesOf } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { serviceMatches } from "../nft/virtual-services.ts";
import type { PassingHost } from "./agent-host.ts";
import type { RuleScope } from "./rule-scope.ts";

const passesNothing: PassingHost = { attached: [], routed: [], virtualServices: [] };

/**
 * Whether NAT or IPVS may change the addresses of packets. If not, the rules for translated connections are left out. A network
 * of containers counts too, because their NAT may start before the agent notices it.
 */
export function mayTranslate(scope: RuleScope): boolean {
  const { attached, virtualServices } = passingOf(scope);
  return !scope.host.trackExternalOnly || attached.length > 0 || virtualServices.length > 0;
}

/** A condition that excludes packets to attached networks; may be empty. */
export function notAttached(scope: RuleScope): string {
  const attached = prefixSet(scope, passingOf(scope).attached);
  return attached === undefined ? "" : ` ${scope.words.daddr} != ${attached}`;
}

/** A condition that the field has an address of an attached network; undefined if the host has no such network. */
export function fromAttached(scope: RuleScope, field: string): string | undefined {
  const attached = prefixSet(scope, passingOf(scope).attached);
  return attached && `${field} ${attached}`;
}

/** A rule that accepts matching packets if they go to an attached network; none if the host has no such network. */
export function acceptAttached(scope: RuleScope, match = "", accept = "accept"): string[] {
  const attached = prefixSet(scope, passingOf(scope).attached);
  return attached === undefined ? [] : [`${match}${scope.words.daddr} ${attached} ${accept}`];
}

/** A rule that accepts what arrived for an address of this host and goes to a nearby backend. The host has not opened it. */
export function acceptPassedOn(scope: RuleScope): string[] {
  const { daddr } = scope.words;
  const { attached, routed = [] } = passingOf(scope);
  const nearby = prefixSet(scope, [...attached, ...routed]);
  return nearby === undefined ? [] : [`ct original ${daddr} ${scope.fabric} ${daddr} ${nearby} accept`];
}

/** Matches packets whose way leads through a gateway; undefined if the host has too many routes to tell. */
export function throughGateway(scope: RuleScope): string | undefined {
  const { daddr } = scope.words;
  const { attached, routed } = passingOf(scope);
  if (routed === undefined) return undefined;
  const nearby = prefixSet(scope, [...attached, ...routed]);
  return `${scope.outsideFabric(daddr)}${nearby === undefined ? "" : ` ${daddr} != ${nearby}`}`;
}

/** Matches for the packets to a private address that IPVS takes. */
export function forVirtualServices(scope: RuleScope, own: IpAddress, protocol: Protocol): string[] {
  return serviceMatches(passingOf(scope).virtualServices, own, protocol);
}

function passingOf({ host }: RuleScope): PassingHost {
  return host.passing ?? passesNothing;
}

function prefixSet({ family }: RuleScope, prefixes: readonly Prefix[]): string | undefined {
  const texts = new Set(prefixesOf(family, prefixes).map(formatPrefix));
  return texts.size === 0 ? undefined : `{ ${[...texts].join(", ")} }`;
}
