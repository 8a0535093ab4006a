/** A request for a remap, together with what it would change. Refusals and remarks are computed from it. */
import type { RemapPolicy } from "../api/policy.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { Holder, Reservation } from "../inventory/inventory.ts";
import type { LinkId } from "../node/state.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import type { Survey } from "./edges/survey.ts";
import type { Failover, RemapState } from "./record.ts";
import type { World } from "./world.ts";

/** What a plan needs to know of the addresses. */
export interface Holdings {
  /** The address with its remaps; undefined if it is not mapped. */
  addressRemaps(address: IpAddress): AddressRemaps | undefined;
  /** All remaps of the address that are remembered. */
  rememberedOf(address: IpAddress): readonly RemapState[];
  /** Private addresses of the instance that are taken. */
  reservedAt(instance: string): readonly Reservation[];
  /** Addresses that are mapped to the instance. */
  heldBy(instance: string): readonly IpAddress[];
  /** The remap that takes the instance offline now. */
  takesOffline(instance: string): RemapState | undefined;
  /** What the driver of that edge has last said about private addresses. */
  surveyAt(edge: string | undefined): Survey;
  readonly usedLinks: Pick<ReadonlySet<LinkId>, "has">;
}

export interface Proposal {
  readonly address: IpAddress;
  readonly source: string;
  readonly target: string;
  readonly policy: RemapPolicy;
  /** The remaps of the part of the address that would move. */
  readonly remaps: AddressRemaps;
  /** The entry before the flip, if it is a relay or becomes one. */
  readonly relay: Holder | undefined;
  /** The instance to which the edge would deliver after the flip. */
  readonly entry: string;
  readonly world: World;
  readonly holdings: Holdings;
  readonly failover?: Failover | undefined;
}

/** Names the part of an address that a remap moves. */
export function partText(address: string, ports: readonly Port[] | undefined): string {
  return ports === undefined ? address : `${ports.join(", ")} of ${address}`;
}
