/** The machines of a cluster in containers, and their addresses. `baton/testing` and compose.yaml use the same plan. */
import { z } from "zod";
import { ipAddressFromBytes, ipAddressToBytes, type Prefix, parsePrefix } from "../../core/flow/address.ts";
import { nameField } from "../../runtime/config-fields.ts";

/** Every service has a volume of its own for configuration, identity and data. */
export const ownDirectory = "/var/lib/baton";
/** Coordinators and NATS servers share a volume with the list of those who may connect. */
export const natsAccess = { volume: "nats-access", directory: "/var/lib/baton-nats" } as const;
/** The container that writes the files has each volume below this directory. */
export const setupDirectory = "/volumes";
export const dataDirectory = `${ownDirectory}/data`;
export const configFile = `${ownDirectory}/config.yaml`;
/** The identity of a person with the role `administer`, in the volume of each coordinator. */
export const administratorFile = `${ownDirectory}/administrator.json`;

/**
 * The client sends from an address outside Docker's networks. The engine's host filters bridged packets too, and would
 * translate or drop those with an address of one network on the bridge of another.
 */
export const clientAddress = "198.51.100.2";

/** A plan uses the first 256 addresses of a network. Docker gives the lowest free ones to other containers. */
export const networkLengthMax = 24;
const firstNumbers = { nats: 61, tracker: 71, coordinator: 91, gateway: 101, agent: 112 } as const;
const numbersPerInstance = 8;
const defaultPublicPrefix = "203.0.113.0/24";

const specSchema = z
  .strictObject({
    natsServers: z.literal([1, 3, 5]),
    trackers: z.int().min(1).max(16),
    coordinators: z.int().min(1).max(5),
    instances: z.array(nameField).min(1).max(16),
    addresses: z.array(z.strictObject({ address: z.ipv4(), instance: z.string() })).max(numbersPerInstance - 1),
    /** Further names under which clients know the NATS servers. */
    natsNames: z.array(z.string()).default([]),
  })
  .superRefine(({ instances, addresses }, context) => {
    const refuse = (path: string, message: string): void => context.addIssue({ code: "custom", path: [path], message });
    for (const [index, name] of instances.entries()) {
      if (instances.indexOf(name) < index) refuse("instances", `${name} is listed twice`);
      if (/^(?:(?:nats|tracker|coordinator|gateway)-\d+|nats-access|client)$/.test(name))
        refuse("instances", `${name} is reserved for another part of the cluster`);
    }
    for (const [index, { address, instance }] of addresses.entries()) {
      if (!instances.includes(instance)) refuse("addresses", `${address} belongs to ${instance}, which is no instance`);
      if (address === clientAddress) refuse("addresses", `${address} is the address of the client`);
      if (addresses.findIndex((other) => other.address === address) < index)
        refuse("addresses", `${address} is listed twice`);
    }
  });

export type ClusterSpec = z.infer<typeof specSchema>;
export type ServiceKind = keyof typeof firstNumbers;

export interface PlannedMachine {
  readonly name: string;
  readonly service: ServiceKind;
  /** In the fabric. */
  readonly address: string;
  /** An instance has one for each public address, and one to spare. */
  readonly furtherAddresses: readonly string[];
}

export interface ClusterPlan {
  readonly spec: ClusterSpec;
  readonly fabric: Prefix;
  /** The network between the client and the gateway. */
  readonly outside: Prefix;
  readonly publicPrefixes: readonly string[];
  /** In the order in which their services can become ready. */
  readonly machines: readonly PlannedMachine[];
  readonly gateway: { readonly fabricAddress: string; readonly outsideAddress: string };
  /** The client's host in the outside network, through which the gateway reaches {@link clientAddress}. */
  readonly clientHostAddress: string;
}

/** Throws a RangeError that lists what is wrong. */
export function checkedSpec(spec: unknown): ClusterSpec {
  const parsed = specSchema.safeParse(spec);
  if (parsed.success) return parsed.data;
  const faults = parsed.error.issues.map(({ path, message }) => `${path.join(".")}: ${message}`);
  throw new RangeError(`this cluster is not possible: ${faults.join("; ")}`);
}

/** Throws a RangeError if a network is too small, or is no IPv4 prefix. */
export function planCluster(spec: ClusterSpec, networks: { fabric: string; outside: string }): ClusterPlan {
  const fabric = networkOf(networks.fabric);
  const outside = networkOf(networks.outside);
  const numbered = (service: ServiceKind, count: number): PlannedMachine[] =>
    Array.from({ length: count }, (_, index) => ({
      name: `${service}-${index + 1}`,
      service,
      address: addressIn(fabric, firstNumbers[service] + index),
      furtherAddresses: [],
    }));
  const instances = spec.instances.map((name, index): PlannedMachine => {
    const first = firstNumbers.agent + index * numbersPerInstance;
    const furtherAddresses = spec.addresses.map((_, offset) => addressIn(fabric, first + 1 + offset));
    return { name, service: "agent", address: addressIn(fabric, first), furtherAddresses };
  });
  const others = spec.addresses.filter(({ address }) => !isDefaultPublic(address));
  return {
    spec,
    fabric,
    outside,
    publicPrefixes: [defaultPublicPrefix, ...others.map(({ address }) => `${address}/32`)],
    machines: [
      ...numbered("nats", spec.natsServers),
      ...numbered("tracker", spec.trackers),
      ...numbered("coordinator", spec.coordinators),
      ...numbered("gateway", 1),
      ...instances,
    ],
    gateway: {
      fabricAddress: addressIn(fabric, firstNumbers.gateway),
      outsideAddress: addressIn(outside, firstNumbers.gateway),
    },
    clientHostAddress: addressIn(outside, 200),
  };
}

/** Throws a RangeError unless the outside host can reach this port through the gateway. */
export function checkPublicPort({ spec, publicPrefixes }: ClusterPlan, address: string, port: number): void {
  const isPublic = isDefaultPublic(address) || spec.addresses.some((listed) => listed.address === address);
  if (!isPublic)
    throw new RangeError(`${address} is no public address of the cluster, which has ${publicPrefixes.join(", ")}`);
  if (!z.int().min(1).max(65_535).safeParse(port).success)
    throw new RangeError(`a port is a number from 1 to 65535, not ${JSON.stringify(port)}`);
}

function isDefaultPublic(address: string): boolean {
  return z.ipv4().startsWith("203.0.113.").safeParse(address).success;
}

export function machinesOf({ machines }: ClusterPlan, service: ServiceKind): readonly PlannedMachine[] {
  return machines.filter((machine) => machine.service === service);
}

/** One or two networks for a plan, within an IPv4 prefix. */
export function networksWithin(prefix: string): readonly string[] {
  const { address, length } = networkOf(prefix);
  if (length === networkLengthMax) return [prefix];
  const [first, second, third = 0] = address.split(".").map(Number);
  return [third, third + 1].map((number) => `${first}.${second}.${number}.0/${networkLengthMax}`);
}

function networkOf(text: string): Prefix {
  const prefix = parsePrefix(text);
  if (prefix === undefined || text.includes(":") || prefix.length > networkLengthMax)
    throw new RangeError(`a cluster needs IPv4 networks with at least 256 addresses, and ${text} is none`);
  return prefix;
}

function addressIn({ address }: Prefix, number: number): string {
  const bytes = ipAddressToBytes(address);
  return ipAddressFromBytes(bytes.with(bytes.length - 1, number));
}
