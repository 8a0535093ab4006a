/** The hosts that `--peer` names, by address or by name. This host may be among them. */
import { lookup } from "node:dns/promises";
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  isLinkScoped,
  parseIpAddress,
} from "../../../src/core/flow/address.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

export interface NamedHost {
  /** Absent if the operator has given the host's address instead of a name. */
  readonly name?: string;
  readonly addresses: readonly IpAddress[];
}

export interface PeerChoice {
  readonly peers: readonly IpAddress[];
  /** The address by which the list knows this host. */
  readonly self: IpAddress | undefined;
  /** The other hosts can use the same list. */
  readonly isShared: boolean;
}

const byAddress = "give --peer that host's own address";

export async function resolveHost(name: string): Promise<NamedHost> {
  const address = parseIpAddress(name);
  if (address !== undefined) return { addresses: [address] };
  const found = await lookup(name, { all: true }).catch(({ code }: NodeJS.ErrnoException) => {
    throw new CommandFailed(exitCodes.wrongUsage, `the name ${name} has no address (${code})`, byAddress);
  });
  const addresses = found.flatMap((each) => parseIpAddress(each.address) ?? []).filter((each) => !isLinkScoped(each));
  return { name, addresses: [...new Set(addresses)] };
}

/** @param own this host's addresses, without the floating ones */
export function choosePeers(hosts: readonly NamedHost[], family: AddressFamily, own: readonly IpAddress[]): PeerChoice {
  // Debian's /etc/hosts gives a host's own name the address 127.0.1.1.
  const isLoopback = (address: IpAddress): boolean => address.startsWith("127.") || address === "::1";
  const others = hosts.filter(({ addresses }) => !addresses.some((each) => own.includes(each) || isLoopback(each)));
  const ofFamily = ({ addresses }: NamedHost): IpAddress[] => addresses.filter((each) => familyOf(each) === family);
  const named = others.filter(({ name }) => name !== undefined);
  const unclear = named.find((host) => ofFamily(host).length !== 1);
  if (unclear !== undefined && named.flatMap(ofFamily).length > 0) {
    const found = ofFamily(unclear).join(" and ") || "none";
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `${unclear.name} needs one IPv${family} address, but has ${found}`,
      byAddress,
    );
  }
  return {
    peers: [...new Set(others.flatMap(ofFamily))],
    self: hosts.flatMap(ofFamily).find((address) => own.includes(address) && !isLoopback(address)),
    isShared: others.length < hosts.length,
  };
}
