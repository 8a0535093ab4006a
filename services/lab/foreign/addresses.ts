/** The addresses that `up` adds in a lab with a cluster. */
import { firstPublicAddresses, floatingNumber, lanNumbers, mappedAddresses, type Numbered } from "../addresses.ts";
import type { LabEdge } from "../options.ts";
import { hostsOf, type LabPlan } from "../plan.ts";

export interface LabAddress {
  readonly address: string;
  readonly instance: string;
  readonly edge: string;
  readonly tunnel?: true;
}

type Entry = Omit<LabAddress, "address" | "instance"> & { readonly number: Numbered };

/** With real hosts, the LAN is that of the uplinks. */
const onUplink: readonly Entry[] = [floatingNumber, { ipv4: "10.0.1.101", ipv6: "2001:db8:1::101" }].map((number) => ({
  number,
  edge: "lan",
}));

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
  const { options } = plan;
  const ofLab = options.edge === "lan" && options.hosts === "real" ? onUplink : entries[options.edge];
  return hostsOf(plan, "instance").flatMap(({ name: instance }, index) => {
    const entry = ofLab?.[index];
    if (entry === undefined) return [];
    const { number, ...edge } = entry;
    return mappedAddresses(options.family, [number]).map((address) => ({ address, instance, ...edge }));
  });
}
