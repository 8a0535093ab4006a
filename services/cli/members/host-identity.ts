/** Lets `baton status` and `baton doctor` ask the coordinators as a service of this host does. */
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { type HostSettings, type ServiceSettings, serviceRoles } from "../../../src/runtime/host-settings.ts";

interface Membership {
  /** Absent in a cluster without certificates. */
  readonly identity?: Identity;
  readonly endpoints: readonly string[];
}

/** Adopts the service's certificate, and returns its coordinators. Does neither if `named` may be those of another cluster. */
export function actAsMember(host: HostSettings, named: readonly string[]): readonly string[] {
  const { identity, endpoints = [] } = membershipOf(host) ?? {};
  if (!named.every((endpoint) => endpoints.includes(endpoint))) return [];
  if (identity !== undefined) useIdentity(identity);
  return endpoints;
}

/** Undefined if no service knows a coordinator, or if this user can't read their certificates. */
function membershipOf(host: HostSettings): Membership | undefined {
  return serviceRoles
    .map((role) => ofService(host[role] ?? {}, role === "coordinator" ? host[role]?.listen : host[role]?.coordinators))
    .find(({ endpoints }) => endpoints.length > 0);
}

function ofService({ identity: file }: ServiceSettings, configured: readonly string[] = []): Membership {
  if (file === undefined) return { endpoints: configured };
  try {
    const identity = Identity.read(file);
    return { identity, endpoints: [...new Set([...knownEndpoints(identity).all("coordinators"), ...configured])] };
  } catch {
    return { endpoints: [] };
  }
}
