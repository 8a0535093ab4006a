/**
 * The guard: a second table that drops what would break connections while baton's main table is missing or damaged.
 *
 * It belongs to the process that writes it (`flags owner`). So `nft flush ruleset` and other programs can't remove it,
 * and it goes when the process ends. With a complete main table, the guard matches no packet.
 */
import {
  type AddressFamily,
  addressFamilies,
  familyOf,
  formatPrefix,
  type Prefix,
  prefixesOf,
} from "../../../core/flow/address.ts";
import type { AgentState } from "../../../core/node/state.ts";
import { stateOfForm } from "../agent/on-host-rules.ts";
import { pureSyn } from "../agent/rule-scope.ts";
import { translatedFamilies } from "../gateway/gateway-ruleset.ts";
import { arrivedMark, formatMark, keptMark, type MarkLayout } from "./mark.ts";
import { when, withinConnection } from "./matches.ts";
import { type FamilyWords, familyWords } from "./rule-family.ts";

export const guardTableName = "inet baton_guard";

/**
 * Renders the guard of a holder; undefined if it follows nobody.
 *
 * Without the main table, packets of followed connections would reach this host's TCP, which resets unknown connections.
 * The guard drops packets that neither connection tracking nor the main table has recognised. They must leave no tracking entry
 * either, because an entry that has seen both ends makes a connection the holder's own.
 */
export function agentGuard(state: AgentState, marks: MarkLayout): string | undefined {
  const known = [keptMark(marks), arrivedMark(marks)].map(formatMark).join(", ");
  const chains = (["translated", "on-host"] as const).flatMap((form): GuardChain[] => {
    const { addresses, fabric } = stateOfForm(state, form);
    const held = addresses.filter(({ follows }) => follows.length > 0).map((address) => address.private);
    const heldOf = (family: AddressFamily) => held.filter((address) => familyOf(address) === family).join(", ");
    const prefixes = fabric.filter(({ address }) => heldOf(familyOf(address)) !== "");
    const mark = `meta mark & ${formatMark(marks.mask)}`;
    // A chain for NAT sees only the first packet of an entry. It runs before the host's NAT can send that elsewhere.
    const pickedUp = (own: "saddr" | "daddr", peer: "saddr" | "daddr"): GuardChain => ({
      chain: "picked_up { type nat hook prerouting priority dstnat - 40; policy accept; }",
      prefixes,
      rule: (inside, words) =>
        `${withinConnection} ${words[own]} { ${heldOf(words.family)} } ${words[peer]} != ${inside} ${mark} == 0 drop`,
    });
    const delivered: GuardChain = {
      chain: "input { type filter hook input priority filter + 10; policy accept; }",
      prefixes,
      rule: (inside, { family, saddr, daddr }) =>
        `ct state invalid,untracked ${daddr} { ${heldOf(family)} } ${saddr} != ${inside} ` +
        `${pureSyn.replace("==", "!=")} ${mark} != { ${known} } drop`,
    };
    // An owner's replies have the holder's own address if the instances have the public one.
    return [delivered, pickedUp("daddr", "saddr"), ...when(form === "on-host", pickedUp("saddr", "daddr"))];
  });
  return render(addressFamilies, chains);
}

export interface GuardedGateway {
  readonly publicDevice: string;
  readonly fabric: readonly Prefix[];
  readonly publicPrefixes: readonly Prefix[];
}

/**
 * Renders the guard of a gateway; undefined if the gateway has nothing to translate.
 *
 * Without the main table, clients would get packets with private source addresses, which they answer with resets, and
 * would be told that public addresses are unreachable.
 */
export function gatewayGuard({ publicDevice, fabric, publicPrefixes }: GuardedGateway): string | undefined {
  return render(translatedFamilies(publicPrefixes), [
    {
      chain: "prerouting { type filter hook prerouting priority raw + 10; policy accept; }",
      prefixes: publicPrefixes,
      rule: (set, { daddr }) => `iifname "${publicDevice}" ${daddr} ${set} fib daddr type != local drop`,
    },
    {
      chain: "postrouting { type filter hook postrouting priority srcnat + 110; policy accept; }",
      prefixes: fabric,
      rule: (set, { saddr }) => `oifname "${publicDevice}" ${saddr} ${set} drop`,
    },
  ]);
}

interface GuardChain {
  readonly chain: string;
  readonly prefixes: readonly Prefix[];
  rule(prefixes: string, words: FamilyWords): string;
}

/** Omits chains without prefixes, because nft does not accept an empty set. */
function render(families: readonly AddressFamily[], chains: readonly GuardChain[]): string | undefined {
  const lines = chains.flatMap(({ chain, prefixes, rule }) => {
    const rules = families.flatMap((family) => {
      const own = prefixesOf(family, prefixes).map(formatPrefix);
      if (own.length === 0) return [];
      const text = rule(`{ ${own.join(", ")} }`, familyWords[family]);
      return [`add rule ${guardTableName} ${chain.split(" ")[0]} ${text}`];
    });
    return rules.length === 0 ? [] : [`add chain ${guardTableName} ${chain}`, ...rules];
  });
  if (lines.length === 0) return undefined;
  return `add table ${guardTableName} { flags owner; }\n${lines.join("\n")}\n`;
}
