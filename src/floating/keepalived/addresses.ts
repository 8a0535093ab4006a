/** Finds the virtual addresses and their unicast peers in keepalived's configuration. Pure. */
import { familyOf, type IpAddress, isLinkScoped, parseIpAddress } from "../../core/flow/address.ts";
import { type Instance, instancesOf } from "./instances.ts";
import { expandLines, type Files, type KeepalivedSource, type Remarks } from "./lines.ts";
import { addressesIn, linesOf, named, parseStatements, type Statement } from "./statements.ts";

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
  readonly instances: readonly Instance[];
}

export function readAddresses(
  sources: readonly KeepalivedSource[],
  filesOf: (source: KeepalivedSource) => Files,
): KeepalivedAddresses {
  const remarks: Remarks = { faults: [], warnings: [] };
  const roots = sources.map((source) => parseStatements(expandLines(source, filesOf(source), remarks), remarks));
  const statements = roots.flat();
  for (const { place, words } of named(statements, "net_namespace"))
    remarks.warnings.push({ place, text: `baton must run in the network namespace ${words[1]}, as keepalived does` });
  const addresses = new Map<IpAddress, VirtualAddress>();
  for (const found of named(statements, "vrrp_instance").flatMap((instance) => addressesOf(instance, remarks))) {
    const first = addresses.get(found.address) ?? found;
    addresses.set(found.address, { ...first, peers: [...new Set([...first.peers, ...found.peers])] });
  }
  return { addresses: [...addresses.values()], instances: roots.flatMap(instancesOf), ...remarks };
}

function addressesOf({ place, words: [, instance = ""], block }: Statement, remarks: Remarks): VirtualAddress[] {
  const listed = (...keywords: string[]): Statement[] => linesOf(block, ...keywords);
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

function addressIn(line: Statement, { faults }: Remarks): IpAddress | undefined {
  const { place, words } = line;
  const [address, second] = addressesIn(line);
  if (address !== undefined && second === undefined) return address;
  faults.push({ place, text: `expected one IP address, but found ${JSON.stringify(words.join(" "))}` });
  return undefined;
}
