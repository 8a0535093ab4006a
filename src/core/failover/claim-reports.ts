/** What the leader concludes from the agents' reports about their claims. */
import { type IpAddress, parsePrefix, prefixContains } from "../flow/address.ts";
import type { Holder } from "../inventory/inventory.ts";
import type { ClaimReport } from "../node/claim.ts";
import type { World } from "../remap/world.ts";

/** A standby may report a thousand claims, and is asked about each. */
const indexes = new WeakMap<readonly ClaimReport[], ReadonlyMap<IpAddress, ClaimReport>>();

/** Undefined if the agent is not connected, has no claim, or holds the address alone as it was told. */
export function claimAt(instance: string, address: IpAddress, { agents }: World): ClaimReport | undefined {
  const agent = agents.get(instance);
  const reports = agent?.connected === true ? agent.status.claims : undefined;
  if (reports === undefined) return undefined;
  const index = indexes.get(reports) ?? new Map(reports.map((report) => [report.address, report]));
  indexes.set(reports, index);
  return index.get(address);
}

export interface Takeover {
  readonly instance: string;
  readonly address: IpAddress;
  readonly takenFrom: bigint;
}

export function takeoversIn({ agents }: World): Takeover[] {
  const found: Takeover[] = [];
  for (const { name: instance, connected, status } of agents.values())
    for (const { address, takenFrom, cutOff } of (connected && status.claims) || [])
      if (takenFrom !== undefined && !cutOff) found.push({ instance, address, takenFrom });
  return found;
}

/**
 * The report of a host that is no standby needs other evidence. A takeover from an earlier holder gives way by itself, unless
 * the present holder does not have the address.
 */
export function isToAdopt(takeover: Takeover, holder: Holder, standbys: readonly string[], world: World): boolean {
  const { instance, address, takenFrom } = takeover;
  if (instance === holder.instance) return false;
  const isStandby = standbys.includes(instance);
  if (world.agents.get(holder.instance)?.connected !== true) return isStandby || isNeighbour(takeover, holder, world);
  const claim = claimAt(holder.instance, address, world);
  return claim?.holds === false || (takenFrom >= holder.generation && (isStandby || claim?.rival !== undefined));
}

/** The clients' LAN may be another network than that of the private addresses. */
function isNeighbour({ instance, address }: Takeover, holder: Holder, { agents }: World): boolean {
  const owned = (agents.get(instance)?.hello?.devices ?? []).flatMap(({ addresses }) => addresses);
  return owned.some((own) => {
    const network = own.address === address ? undefined : parsePrefix(`${own.address}/${own.prefixLength}`);
    return network !== undefined && [holder.private, address].some((one) => prefixContains(network, one));
  });
}
