/** The statements and blocks of keepalived's configuration. Pure. */
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import type { Placed, Remarks } from "./lines.ts";

export interface Statement {
  readonly place: string;
  readonly words: readonly string[];
  readonly block: Statement[];
}

/** The block in which keepalived reads a keyword. */
const homes = new Map([
  ["vrrp_instance", undefined],
  ["virtual_ipaddress", "vrrp_instance"],
  ["virtual_ipaddress_excluded", "vrrp_instance"],
  ["unicast_peer", "vrrp_instance"],
]);
/** These options of an address have a value, and may stand before it. */
const valueOptions = ["dev", "scope", "brd", "broadcast", "label", "peer", "preferred_lft", "track_group"];

export function named(statements: readonly Statement[], ...keywords: string[]): Statement[] {
  return statements.filter(({ words: [keyword = ""] }) => keywords.includes(keyword));
}

/** The statements inside the blocks with these keywords. */
export function linesOf(statements: readonly Statement[], ...keywords: string[]): Statement[] {
  return named(statements, ...keywords).flatMap(({ block }) => block);
}

export function addressesIn({ words }: Statement): IpAddress[] {
  return words
    .filter((_, index) => !valueOptions.includes(words[index - 1] ?? ""))
    .flatMap((word) => parseIpAddress(word.replace(/\/\d+$/, "")) ?? []);
}

/** A statement ends with its line or at a brace. A block belongs to the statement before it. */
export function parseStatements(lines: readonly Placed[], { faults, warnings }: Remarks): Statement[] {
  const root: Statement = { place: "", words: [], block: [] };
  const open: Statement[] = [];
  for (const { place, text } of lines)
    for (const part of text.match(/(?:"[^"]*"|\$\{[^}]{0,256}\}|\{\{.{0,256}?\}\}|[^{}])+|[{}]/g) ?? []) {
      const parent = open.at(-1) ?? root;
      const words = (part.match(/"[^"]*"|[^\s"]+/g) ?? []).map((word) => word.replaceAll('"', ""));
      const [keyword = ""] = words;
      if (part === "{") open.push(parent.block.at(-1) ?? parent);
      else if (part === "}" && open.pop() === undefined) warnings.push({ place, text: "this } closes no block" });
      else if (part !== "}" && words.length > 0) parent.block.push({ place, words, block: [] });
      if (homes.has(keyword) && homes.get(keyword) !== parent.words[0])
        faults.push({ place, text: `${keyword} is in the wrong block: check the braces and keywords above it` });
    }
  for (const { place } of open) warnings.push({ place, text: "this block has no closing }" });
  return root.block;
}
