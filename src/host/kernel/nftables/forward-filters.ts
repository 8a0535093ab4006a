/** Finds rules of other programs that forwarded packets pass, and that a fast path would skip. */
import { readFileSync } from "node:fs";
import type { AddressFamily } from "../../../core/flow/address.ts";
import { concatBytes, decodeAttributes, textAttribute } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { aboutTable, nftHeaderBytes, nftMessage, tableField } from "./nft-message.ts";

/** All zero: objects of every family. */
const header = new Uint8Array(nftHeaderBytes);
const chainField = { name: 3, hook: 4, policy: 5, type: 7 } as const;
const hookNumberField = 1;
const ruleChainField = 2;
const generationField = 1;
const dropPolicy = 0;
/** Prerouting, forward and postrouting. Chains at ingress and egress see the packets of a fast path, too. */
const skippedHooks: readonly (number | undefined)[] = [0, 2, 4];
/** The families of tables, by their numbers, that see packets of an address family. */
const tableFamilies: Readonly<Record<AddressFamily, Readonly<Record<number, string>>>> = {
  4: { 1: "inet", 2: "ip" },
  6: { 1: "inet", 10: "ip6" },
};
const legacy = { 4: { file: "ip", program: "iptables" }, 6: { file: "ip6", program: "ip6tables" } } as const;

/** A number that changes with every transaction of nftables. */
export function rulesetGeneration(socket: NetlinkSocket): number | undefined {
  const [answer] = socket.request(nftMessage.getGeneration, 0, header, "read the generation of the nftables rules");
  return answer && decodeAttributes(answer.payload.subarray(nftHeaderBytes))?.be32(generationField);
}

/**
 * Names the first such chain that has a rule or drops by its policy. Chains for address translation don't count, because
 * they see only tracked packets.
 * @param ownTables family and name of each: "inet baton"
 * @throws KernelError
 */
export function findFilterChain(
  socket: NetlinkSocket,
  family: AddressFamily,
  ownTables: readonly string[],
): string | undefined {
  for (const { payload } of socket.dump(nftMessage.getChain, header, "list the chains of nftables")) {
    const tableFamily = tableFamilies[family][payload[0] ?? 0];
    const chain = decodeAttributes(payload.subarray(nftHeaderBytes));
    if (tableFamily === undefined || chain === undefined || chain.text(chainField.type) === "nat") continue;
    const [table, name = ""] = [`${tableFamily} ${chain.text(tableField)}`, chain.text(chainField.name)];
    if (ownTables.includes(table) || !skippedHooks.includes(chain.nested(chainField.hook)?.be32(hookNumberField)))
      continue;
    if (chain.be32(chainField.policy) === dropPolicy || hasRules(socket, table, name))
      return `chain ${name} of table ${table}`;
  }
  return undefined;
}

/** Netlink does not list the rules of iptables-legacy, so each of its tables counts, except that for address translation. */
export function findLegacyTable(family: AddressFamily): string | undefined {
  const { file, program } = legacy[family];
  try {
    const names = readFileSync(`/proc/net/${file}_tables_names`, "utf8").split("\n");
    const found = names.find((name) => name !== "" && name !== "nat");
    return found && `table ${found} of ${program}-legacy`;
  } catch {
    return undefined;
  }
}

function hasRules(socket: NetlinkSocket, table: string, chain: string): boolean {
  const request = concatBytes([aboutTable(table), textAttribute(ruleChainField, chain)]);
  return socket.dump(nftMessage.getRule, request, `list the rules of chain ${chain}`).length > 0;
}
