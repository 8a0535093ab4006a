/** The addresses that `up` adds in a lab with a cluster. */
import { firstPublicAddresses, mappedAddresses, type Numbered } from "../addresses.ts";
import type { LabEdge } from "../options.ts";
import { hostsOf, type LabPlan } from "../plan.ts";

export interface LabAddress {
  readonly address: string;
  readonly instance: string;
  readonly edge: string;
  readonly tunnel?: true;
}

type Entry = Omit<LabAddress, "address" | "instance"> & { readonly number: Numbered };

/** Within the fabric. */
export const lanNumbers = [
  { ipv4: "10.77.0.100", ipv6: "fd77::100" },
  { ipv4: "10.77.0.101", ipv6: "fd77::101" },
] as const satisfies readonly Numbered[];

const [first, second] = firstPublicAddresses;

/** The first entry of each belongs to the first instance, the second to the second. */
const entries: Readonly<Partial<Record<LabEdge, readonly Entry[]>>> = {
  gateways: firstPublicAddresses.map((number) => ({ number, edge: "gateways" })),
  lan: lanNumbers.map((number) => ({ number, edge: "lan" })),
  bgp: firstPublicAddresses.map((number) => ({ number, edge: "routed" })),
  ovn: [{ number: lanNumbers[0], edge: "lan", tunnel: true }],
  cloud: [
    { number: first, edge: "aws" },
    { number: second, edge: "hetzner" },
  ],
};

export function labAddresses(plan: LabPlan): readonly LabAddress[] {
  return hostsOf(plan, "instance").flatMap(({ name: instance }, index) => {
    const entry = entries[plan.options.edge]?.[index];
    if (entry === undefined) return [];
    const { number, ...edge } = entry;
    return mappedAddresses(plan.options.family, [number]).map((address) => ({ address, instance, ...edge }));
  });
}
