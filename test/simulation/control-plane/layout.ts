/** Chooses the cluster of a seed: its hosts, its addresses with their edges, and the speed of its parts. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Bounds } from "../../../src/core/remap/transition.ts";
import { ip } from "../../support/fake-cluster.ts";
import type { Random } from "../random.ts";

/** The name of the edge with a driver. */
export const drivenEdge = "cloud";
export type EdgeName = "gateways" | "lan" | "routed" | typeof drivenEdge;

/** Shorter than the defaults, so that a run of some seconds reaches them. */
export const bounds: Bounds = { preparingMs: 3_000, armingMs: 3_000, sourceLostMs: 4_000, failoverLostMs: 3_000 };

export interface AddressLayout {
  readonly address: IpAddress;
  readonly instance: string;
  readonly edge: EdgeName;
  readonly standbys: readonly string[];
  /** Addresses with the same group move together. */
  readonly group: string;
}

export interface Layout {
  readonly coordinators: readonly string[];
  readonly gateways: readonly string[];
  readonly instances: readonly string[];
  readonly addresses: readonly AddressLayout[];
  /** The cluster has an authority, so the nodes' receipts can fill an emptied store. */
  readonly isSecure: boolean;
  /** The instances have the provider's addresses themselves. Otherwise the provider translates them. */
  readonly isOnHost: boolean;
  /** Mean time of a message. */
  readonly messageMs: number;
  /** Mean time of a tracker's answer. */
  readonly trackerMs: number;
  /** Time until a gateway sees no more packets of a translation that retires. */
  readonly retireMs: number;
  /** Absent: {@link bounds}. */
  readonly bounds?: Bounds;
}

export function layoutOf(random: Random): Layout {
  const instances = ["vm-a", "vm-b", "vm-c", "vm-d"].slice(0, random.pick([3, 3, 4]));
  const mainEdge = random.pick<EdgeName>([
    "gateways",
    "gateways",
    "gateways",
    "gateways",
    "lan",
    "routed",
    "cloud",
    "cloud",
  ]);
  const [isGuarded, group] = [random.chance(0.35), random.chance(0.15) ? "pair" : ""];
  const addresses = Array.from({ length: random.pick([1, 1, 2, 2, 3]) }, (_, index): AddressLayout => {
    const instance = index === 0 || (index === 1 && (group !== "" || random.chance(0.5))) ? "vm-a" : "vm-b";
    return {
      address: ip(`203.0.113.${10 + index}`),
      instance,
      edge: random.chance(0.85) ? mainEdge : "gateways",
      standbys: isGuarded ? instances.filter(() => random.chance(0.7)) : [],
      group: index < 2 ? group : "",
    };
  });
  return {
    coordinators: ["c1", "c2", "c3"].slice(0, random.pick([1, 2, 2, 3])),
    gateways: ["gw1", "gw2"].slice(0, random.pick([1, 2, 2])),
    instances,
    addresses,
    isSecure: random.chance(0.5),
    isOnHost: random.chance(0.5),
    messageMs: random.pick([0.5, 0.5, 3, 10]),
    trackerMs: random.pick([2, 30, 100]),
    retireMs: random.pick([0, 1_000]),
  };
}
