/** The labs of the chaos run, and the addresses that move in each. Pure. */
import type { LabOptions } from "../../../services/lab/options.ts";

export interface ChaosAddress {
  readonly address: string;
  readonly edge: "gateways" | "lan" | "routed" | "hetzner";
  /** The instance that has it at the start, and whenever the run measures. */
  readonly home: string;
  /** The host of its clients. */
  readonly client: string;
}

export interface Site {
  readonly name: string;
  readonly options: Partial<LabOptions>;
  /** Its remaps, as a fraction of the number that the run is given. */
  readonly fraction: number;
  readonly addresses: readonly ChaosAddress[];
}

/** The fabric has room for a tunnel's header. */
const common = { instances: 3, coordinators: 2, trackers: 2, mtu: 1600 } as const;

export const sites: readonly Site[] = [
  {
    name: "gateways",
    options: { ...common, gateways: 2, family: "dual" },
    fraction: 1,
    addresses: [
      { address: "203.0.113.10", edge: "gateways", home: "vm-a", client: "client1" },
      { address: "2001:db8:f::10", edge: "gateways", home: "vm-a", client: "client1" },
      // This lab has no client on the instances' segment, so a tracker's host is one.
      { address: "10.77.0.100", edge: "lan", home: "vm-c", client: "tracker2" },
    ],
  },
  {
    name: "bgp",
    options: { ...common, edge: "bgp" },
    fraction: 0.1,
    addresses: [
      { address: "203.0.113.10", edge: "routed", home: "vm-a", client: "client1" },
      { address: "203.0.113.11", edge: "routed", home: "vm-b", client: "client1" },
    ],
  },
  {
    name: "cloud",
    options: { ...common, edge: "cloud" },
    fraction: 0.1,
    addresses: [{ address: "203.0.113.11", edge: "hetzner", home: "vm-b", client: "client1" }],
  },
];
