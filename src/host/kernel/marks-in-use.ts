/** Finds the bits of packet marks that other software on this host uses: in routing rules, nftables rules and sockets. */

import { formatMark, freeMask, lowMarkMask, markBitsOfRule } from "../dataplane/nft/mark.ts";
import { isOwnTable } from "../dataplane/nft/names.ts";
import type { NetlinkSocket } from "./netlink/netlink.ts";
import type { Nftables } from "./nftables/nftables.ts";
import { isOwn } from "./routing/ownership.ts";
import { listRules } from "./routing/rule.ts";
import { listTcpSockets } from "./sockets/sock-diag.ts";

export interface MarkUse {
  readonly bits: number;
  /** "routing rule 5210", "a rule of table ip mangle", "a socket". */
  readonly where: string;
}

export interface MarkConflict {
  /** Names who uses which bits. */
  readonly found: string;
  /** Names the setting to change. */
  readonly next: string;
}

export interface MarkSources {
  readonly nftables: Nftables;
  readonly routes: NetlinkSocket;
  /** Absent: sockets are not listed, because a host can have millions. */
  readonly sockets?: NetlinkSocket;
}

/** wg-quick compares whole marks with this one, and only its own encrypted packets have it. */
const wgQuickMark = 51_820;

/** Returns undefined if nobody else uses bits of the mask. A rule with exactly the mask is an exception for baton's packets. */
export function findMarkConflict(mask: number, sources: MarkSources): MarkConflict | undefined {
  const uses = marksInUse(sources).filter(({ bits }) => bits !== mask);
  const clashes = uses.filter(({ bits }) => (bits & mask) !== 0);
  if (clashes.length === 0) return undefined;
  const found = [...Map.groupBy(clashes, ({ where }) => where)].map(
    ([where, own]) => `${where} uses the bits ${formatMark(bitsOf(own))} of packet marks`,
  );
  const free = (bitsOf(uses) & lowMarkMask) === 0 ? lowMarkMask : freeMask(bitsOf(uses));
  const next =
    free === undefined
      ? "no 12 contiguous bits are free: change the marks of the other software, then set markMask of the agent"
      : `set markMask: ${formatMark(free)} in the agent's configuration while no remap is open`;
  return { found: `${found.join("; ")}, and baton's markMask is ${formatMark(mask)}`, next };
}

export function bitsOf(uses: readonly MarkUse[]): number {
  return uses.reduce((bits, use) => bits | use.bits, 0) >>> 0;
}

export function marksInUse({ nftables, routes, sockets }: MarkSources): readonly MarkUse[] {
  const rules = ([4, 6] as const)
    .flatMap((family) => listRules(routes, family))
    .filter((rule) => !isOwn(rule) && rule.mark !== undefined)
    .map(({ preference, mark = 0, mask = 0xffff_ffff }) => ({
      bits: mask === 0xffff_ffff ? mark : mask,
      where: `routing rule ${preference}`,
    }));
  const marked = sockets === undefined ? [] : listTcpSockets(sockets).map(({ mark = 0 }) => mark);
  const ofSockets = marked.reduce((bits, mark) => bits | mark, 0) >>> 0;
  const uses = [...rules, ...usesInRules(nftables), { bits: ofSockets, where: "sockets" }];
  return uses.filter(({ bits }) => bits !== 0 && bits !== wgQuickMark);
}

function usesInRules(nftables: Nftables): readonly MarkUse[] {
  const tables = nftables.run("list tables");
  if (!tables.ok) return [];
  return tables.output
    .split("\n")
    .filter((table) => table !== "" && !isOwnTable(table.split(" ")[2] ?? ""))
    .flatMap((table) => {
      const listing = nftables.run(`list ${table}`, { terse: true });
      const lines = listing.ok ? listing.output.split("\n").filter((line) => line.includes("mark ")) : [];
      return [...new Set(lines.map(markBitsOfRule))].map((bits) => ({ bits, where: table }));
    });
}
