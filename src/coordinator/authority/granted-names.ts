/**
 * Which host names and addresses a member's certificate gets. A standard client checks only those, and not the role. So a
 * tracker or agent gets no name with which it could pass as a coordinator or NATS server of another host.
 */
import { isIP } from "node:net";
import type { Role } from "../../cluster/authority/role.ts";
import { serverNameOf, serverNames, serverNamesMax } from "../../cluster/authority/server-names.ts";

/** What the coordinator's host knows of the network. */
export interface Resolver {
  ownAddresses(): readonly string[];
  /** None if the name is not known. Never rejects. */
  addressesOf(name: string): Promise<readonly string[]>;
}

export interface NameRequest {
  readonly role: Role;
  readonly names: readonly string[];
  /** The endpoint from which the member calls. */
  readonly peer: string;
  /** Hosts, endpoints and URLs of the coordinators and NATS servers. */
  readonly reserved: readonly string[];
}

/** Each host name costs the coordinator a look-up. */
const namesOfNodesMax = 8;

export async function grantedNames(request: NameRequest, resolver: Resolver): Promise<readonly string[]> {
  const asked = serverNames(request.names);
  // It has the authority's key.
  if (request.role === "coordinator") return asked.slice(0, serverNamesMax);
  const [peer] = serverNames([request.peer]);
  if (peer === undefined || asked.length === 0 || (request.role !== "tracker" && request.role !== "agent")) return [];
  const resolve = async (name: string): Promise<readonly string[]> =>
    isIP(name) === 0 ? (await resolver.addressesOf(name)).flatMap((address) => serverNameOf(address) ?? []) : [name];
  const own = serverNames(resolver.ownAddresses());
  const reserved = serverNames(request.reserved);
  const taken = own.includes(peer) ? [] : [...reserved, ...own, ...(await Promise.all(reserved.map(resolve))).flat()];
  const isOwn = async (name: string): Promise<boolean> => {
    // Clients for NATS compare the certificate with this name when they have dialled an address.
    if (name === "localhost") return false;
    const addresses = await resolve(name);
    // A node on this host can read the authority's key.
    if (own.includes(peer)) return addresses.length > 0 && addresses.every((address) => own.includes(address));
    return addresses.includes(peer) && ![name, ...addresses].some((one) => taken.includes(one));
  };
  const granted = asked.slice(0, namesOfNodesMax).map(async (name) => ((await isOwn(name)) ? [name] : []));
  return (await Promise.all(granted)).flat();
}
