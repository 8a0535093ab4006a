/** Finds the bits of packet marks that other software on this host uses: in routing rules, nftables rules and sockets. */

import { addressFamilies } from "../../core/flow/address.ts";
import { masqueradedTableName } from "../dataplane/agent/masqueraded-rules.ts";
import { floatingTable } from "../dataplane/floating/layout.ts";
import { formatMark, freeMask, markBitsOfRule } from "../dataplane/nft/mark.ts";
import { tableName } from "../dataplane/nft/names.ts";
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

/** The names of all of baton's tables begin with one of these. */
const ownTables: readonly string[] = [
  tableName,
  ...addressFamilies.flatMap((family) => [floatingTable(family), masqueradedTableName(family)]),
];

/** Returns undefined if nobody else uses bits of the mask. */
export function findMarkConflict(mask: number, sources: MarkSources): MarkConflict | undefined {
  const uses = marksInUse(sources);
  const clashes = uses.filter(({ bits }) => (bits & mask) !== 0);
  if (clashes.length === 0) return undefined;
  const found = clashes.map(({ bits, where }) => `${where} uses the bits ${formatMark(bits)} of packet marks`);
  const free = freeMask(uses.reduce((bits, use) => bits | use.bits, 0));
  const next =
    free === undefined
      ? "no 12 contiguous bits are free: change the marks of the other software, then set markMask of the agent"
      : `set markMask: ${formatMark(free)} in the agent's configuration while no remap is open`;
  return { found: `${found.join("; ")}, and baton's markMask is ${formatMark(mask)}`, next };
}

function marksInUse({ nftables, routes, sockets }: MarkSources): readonly MarkUse[] {
  const rules = ([4, 6] as const)
    .flatMap((family) => listRules(routes, family))
    .filter((rule) => !isOwn(rule) && rule.mark !== undefined)
    .map(({ preference, mask = 0xffff_ffff }) => ({ bits: mask >>> 0, where: `routing rule ${preference}` }));
  const marked = sockets === undefined ? [] : listTcpSockets(sockets).map(({ mark = 0 }) => mark);
  const ofSockets = marked.reduce((bits, mark) => bits | mark, 0) >>> 0;
  const uses = [...rules, ...usesInRules(nftables), { bits: ofSockets, where: "sockets" }];
  return uses.filter(({ bits }) => bits !== 0);
}

function usesInRules(nftables: Nftables): readonly MarkUse[] {
  const tables = nftables.run("list tables");
  if (!tables.ok) return [];
  return tables.output
    .split("\n")
    .filter((table) => table !== "" && !ownTables.some((own) => table.startsWith(`table ${own}`)))
    .map((table) => {
      const listing = nftables.run(`list ${table}`, { terse: true });
      const lines = listing.ok ? listing.output.split("\n").filter((line) => line.includes("mark ")) : [];
      return { bits: lines.reduce((bits, line) => bits | markBitsOfRule(line), 0) >>> 0, where: table };
    });
}
