/** What the leader concludes from the agents' reports about their claims. */
import type { IpAddress } from "../flow/address.ts";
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

/** A takeover from an earlier holder gives way by itself, unless the present holder does not have the address. */
export function isToAdopt({ instance, address, takenFrom }: Takeover, holder: Holder, world: World): boolean {
  if (instance === holder.instance) return false;
  const isAway = world.agents.get(holder.instance)?.connected !== true;
  return takenFrom >= holder.generation || isAway || claimAt(holder.instance, address, world)?.holds === false;
}
