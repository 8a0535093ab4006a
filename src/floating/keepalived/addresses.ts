/** Finds the virtual addresses and their unicast peers in keepalived's configuration. Pure. */
import { familyOf, type IpAddress, isLinkScoped, parseIpAddress } from "../../core/flow/address.ts";
import { expandLines, type Files, type KeepalivedSource, type Placed, type Remarks } from "./lines.ts";

export interface VirtualAddress {
  readonly address: IpAddress;
  readonly instance: string;
  readonly place: string;
  /** The instance's `unicast_peer` and `unicast_src_ip`, if they have this address's family and are not link-local. */
  readonly peers: readonly IpAddress[];
  readonly source: IpAddress | undefined;
}

export interface KeepalivedAddresses extends Remarks {
  readonly addresses: readonly VirtualAddress[];
}

interface Statement {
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

export function readAddresses(sources: readonly KeepalivedSource[], files: Files): KeepalivedAddresses {
  const remarks: Remarks = { faults: [], warnings: [] };
  const statements = sources.flatMap((source) => parseStatements(expandLines(source, files, remarks), remarks));
  for (const { place, words } of named(statements, "net_namespace"))
    remarks.warnings.push({ place, text: `baton must run in the network namespace ${words[1]}, as keepalived does` });
  const addresses = new Map<IpAddress, VirtualAddress>();
  for (const found of named(statements, "vrrp_instance").flatMap((instance) => addressesOf(instance, remarks))) {
    const first = addresses.get(found.address) ?? found;
    addresses.set(found.address, { ...first, peers: [...new Set([...first.peers, ...found.peers])] });
  }
  return { addresses: [...addresses.values()], ...remarks };
}

function named(statements: readonly Statement[], ...keywords: string[]): Statement[] {
  return statements.filter(({ words: [keyword = ""] }) => keywords.includes(keyword));
}

function addressesOf({ place, words: [, instance = ""], block }: Statement, remarks: Remarks): VirtualAddress[] {
  const listed = (...keywords: string[]): Statement[] => named(block, ...keywords).flatMap((list) => list.block);
  const peers = listed("unicast_peer").flatMap((line) => addressIn(line, remarks) ?? []);
  const sources = named(block, "unicast_src_ip").flatMap(({ words }) => parseIpAddress(words[1] ?? "") ?? []);
  const lines = listed("virtual_ipaddress", "virtual_ipaddress_excluded");
  if (lines.length === 0) remarks.warnings.push({ place, text: `the instance ${instance} has no virtual address` });
  return lines.flatMap((line) => {
    const address = addressIn(line, remarks);
    if (address === undefined) return [];
    const fits = (other: IpAddress): boolean => familyOf(other) === familyOf(address) && !isLinkScoped(other);
    if (fits(address))
      return { address, instance, place: line.place, peers: peers.filter(fits), source: sources.find(fits) };
    remarks.warnings.push({ place: line.place, text: `baton leaves out ${address}, which is link-local or multicast` });
    return [];
  });
}

function addressIn({ place, words }: Statement, { faults }: Remarks): IpAddress | undefined {
  const [address, second] = words
    .filter((_, index) => !valueOptions.includes(words[index - 1] ?? ""))
    .flatMap((word) => parseIpAddress(word.replace(/\/\d+$/, "")) ?? []);
  if (address !== undefined && second === undefined) return address;
  faults.push({ place, text: `expected one IP address, but found ${JSON.stringify(words.join(" "))}` });
  return undefined;
}

/** A statement ends with its line or at a brace. A block belongs to the statement before it. */
function parseStatements(lines: readonly Placed[], { faults, warnings }: Remarks): Statement[] {
  const root: Statement = { place: "", words: [], block: [] };
  const open: Statement[] = [];
  for (const { place, text } of lines)
    for (const part of text.match(/(?:"[^"]*"|\$\{[^}]*\}|\{\{.*?\}\}|[^{}])+|[{}]/g) ?? []) {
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
