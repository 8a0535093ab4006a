/**
 * Rules for both address families from one description. The rules are written for IPv4. The part of the state that uses
 * IPv6 addresses is rendered by the same code, and its text is translated: `ip saddr` becomes `ip6 saddr`.
 */
import { type AddressFamily, familyOf, prefixesOf } from "../../flow/address.ts";
import type { AgentState } from "../../node/state.ts";
import type { Chain } from "../agent/rule-scope.ts";
import { probeSourceOf } from "../packets/probe-source.ts";

/** The part of the state whose private addresses, links and prefixes are of one family. Undefined for IPv6 if the fabric has none. */
export function stateOfFamily(state: AgentState, family: AddressFamily): AgentState | undefined {
  const addresses = state.addresses.filter((address) => familyOf(address.private) === family);
  const links = state.links.filter((link) => familyOf(link.localPrivate) === family);
  const fabric = prefixesOf(family, state.fabric);
  if (family === 6 && fabric.length === 0) return undefined;
  return {
    ...state,
    addresses,
    links,
    fabric,
    probeSource: probeSourceOf(family, state.probeSource) ?? state.probeSource,
  };
}

/** Words of nftables that differ between the families, for rules and for the types of sets. */
const ipv6Words: readonly (readonly [RegExp, string])[] = [
  [/\bip (saddr|daddr)\b/g, "ip6 $1"],
  [/\bnfproto ipv4\b/g, "nfproto ipv6"],
  [/\bip ttl\b/g, "ip6 hoplimit"],
  [/\bicmp (type|code|id|sequence)\b/g, "icmpv6 $1"],
  [/\bipv4_addr\b/g, "ipv6_addr"],
  [/\b127\.0\.0\.1\b/g, "::1"],
  [/\b([sd]nat) ip to (\S+):(?=\d+-)/g, "$1 ip6 to [$2]:"],
];

/** Name of a chain or set of which each family has one. */
export function nameIn(family: AddressFamily, name: string): string {
  return family === 4 ? name : `${name}_ipv6`;
}

export function inIpv6(text: string): string {
  return ipv6Words.reduce((result, [pattern, word]) => result.replace(pattern, word), text);
}

/**
 * Adds the chains of the IPv6 part to those of the IPv4 part. Rules of a base chain move to a chain of their own, so that
 * IPv4 packets pass only one more rule. Other chains have names that contain a link or address of their family.
 */
export function withIpv6Chains(ipv4: readonly Chain[], ipv6: readonly Chain[]): Chain[] {
  const merged = [...ipv4];
  for (const { name, hook, rules } of ipv6) {
    const own = hook === undefined ? name : nameIn(6, name);
    merged.push({ name: own, rules: rules.map(inIpv6) });
    if (hook === undefined) continue;
    const dispatch = `meta nfproto ipv6 goto ${own}`;
    const at = merged.findIndex((chain) => chain.name === name);
    const base = merged[at];
    if (base === undefined) merged.unshift({ name, hook, rules: [dispatch] });
    else merged[at] = { ...base, rules: [dispatch, ...base.rules] };
  }
  return merged;
}
