/**
 * Names that keep a saved firewall loadable, and the copies of baton's tables in it harmless.
 *
 * Administrators save the output of `nft list ruleset`, and load it later. nft lists a name as it is, and ignores a space at
 * its end when it reads the listing. So an object with such a padded name is loaded under the name without the space.
 *
 * - A table with an owner has a padded name, because the kernel refuses a whole file that names such a table. The copy
 *   belongs to nft, and ends with it.
 * - A bypass is a chain that accepts everything, and has the padded name of a later chain. In a copy the two are one chain,
 *   so no packet reaches the old rules.
 *
 * nft's syntax can't express padded names. The objects are written with other names, and renamed over netlink.
 */
import type { Chain } from "./table-update.ts";

const bypassEnding = ".bypass";

export const padded = (name: string): string => `${name} `;

/** It must be created before the chain. Of two chains with one hook and priority, the kernel runs the newer one first. */
export function bypassOf(chain: Pick<Chain, "name" | "hook">): Chain {
  return { ...chain, name: `${chain.name}${bypassEnding}`, rules: ['accept comment "disables a saved copy"'] };
}

/** The name that a chain gets over netlink. */
export function finalChainName(name: string): string {
  return name.endsWith(bypassEnding) ? padded(name.slice(0, -bypassEnding.length)) : name;
}
