/** What the leader tells holders and standbys, so that they can act without it. */
import type { AddressEdge } from "../api/edge.ts";
import type { IpAddress } from "../flow/address.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import type { ClaimOrder } from "../node/claim.ts";
import { lackOf, type World } from "../remap/world.ts";
import { claimAt } from "./claim-reports.ts";
import type { Guarded } from "./guarded.ts";
import { type FailoverFacts, obstacleAt } from "./verdict.ts";

/** An address that agents announce, and that has standbys or is in a group with one that has. */
export interface Claimed extends Pick<Guarded, "address" | "holder" | "standbys"> {
  readonly edge: AddressEdge;
  /** The address with the standbys. */
  readonly guarded: Guarded;
  /** The holder is named among the standbys too. */
  readonly mayReturn?: boolean;
}

/** The standbys that may take the address by themselves, in their order. A holder of an older version would not give way. */
function takersOf({ edge, holder, standbys }: Claimed, { world, cordoned }: FailoverFacts): readonly InstanceAddress[] {
  const isAble = ({ instance }: InstanceAddress): boolean =>
    lackOf("claims", [holder.instance, instance], world).length === 0;
  return edge.name === "lan" ? standbys.filter((one) => isAble(one) && !cordoned.has(one.instance)) : [];
}

export function claimOrders(
  all: readonly Claimed[],
  vetoes: ReadonlyMap<IpAddress, number>,
  facts: FailoverFacts,
): ReadonlyMap<string, readonly ClaimOrder[]> {
  const orders = new Map<string, ClaimOrder[]>();
  for (const claimed of all) {
    const { address, holder, standbys, edge, guarded } = claimed;
    const takers = takersOf(claimed, facts);
    const veto = vetoes.get(address);
    const { packetSize } = edge;
    const common = { address, generation: holder.generation, checked: guarded.address };
    const holderKernel = facts.world.agents.get(holder.instance)?.hello?.kernel;
    // The leader may die with the target of a remap, before the source has got its turn.
    const isNext = claimed.mayReturn && !facts.cordoned.has(holder.instance) && answered(claimed, facts).length > 0;
    const turns = isNext ? [...takers, holder] : takers;
    for (const place of [holder, ...standbys]) {
      const turn = turns.indexOf(place);
      const ofTaker = turn >= 0 && {
        turn,
        ...(packetSize && { packetSize }),
        ...(veto && { veto }),
        ...(holderKernel && place !== holder && { holderKernel }),
      };
      const own = orders.get(place.instance) ?? [];
      own.push({ ...common, hostAddress: place.private, ...ofTaker });
      orders.set(place.instance, own);
    }
  }
  return orders;
}

/** Whether a standby gets no answer for the address, and so is about to take it. */
export function isMissed({ address, standbys }: Claimed, world: World): boolean {
  return standbys.some(({ instance }) => (claimAt(instance, address, world)?.unanswered ?? 0) > 0);
}

/** The takers that hear the holder. A network that checks addresses may answer for a dead host. */
function answered(claimed: Claimed, facts: FailoverFacts): readonly InstanceAddress[] {
  const hears = ({ instance }: InstanceAddress): boolean =>
    claimAt(instance, claimed.address, facts.world)?.rival !== undefined;
  return claimed.edge.tunnel === true ? [] : takersOf(claimed, facts).filter(hears);
}

/** Whether the address would survive its holder without a leader. */
export function isCovered(claimed: Claimed, facts: FailoverFacts): boolean {
  return answered(claimed, facts).some((standby) => obstacleAt(standby, claimed.guarded, facts) === undefined);
}
