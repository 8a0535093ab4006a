/** Options of a lab and their bounds. The number of hosts is limited by the address plan in addresses.ts. */

/**
 * `ipv4`: baton uses IPv4 only. `dual`: it also maps IPv6 addresses. `ipv6`: the hosts have no IPv4 addresses, so the
 * services reach each other over IPv6, too.
 */
export const labFamilies = ["ipv4", "dual", "ipv6"] as const;
export type LabFamily = (typeof labFamilies)[number];

/**
 * What brings the clients' packets to a server: baton's gateways; a LAN, BGP, OVN or a simulated cloud, where baton moves the
 * address; or keepalived, with or without baton's agents.
 */
export const labEdges = ["gateways", "lan", "bgp", "ovn", "cloud", "keepalived", "keepalived-alone"] as const;
export type LabEdge = (typeof labEdges)[number];

/** `real`: see real-hosts.ts. */
export const labHosts = ["plain", "real"] as const;

export interface LabOptions {
  /** Prefix of the names of all namespaces. */
  readonly name: string;
  readonly instances: number;
  readonly gateways: number;
  /** With `hosting` it may be 0. The instances then host all shards. */
  readonly trackers: number;
  readonly coordinators: number;
  readonly clients: number;
  readonly nats: number;
  /** Number of instances, from the first, whose agents may host a tracker. */
  readonly hosting: number;
  /** MTU of the fabric in bytes. */
  readonly mtu: number;
  /** MTU of the network between clients and gateways, in bytes. */
  readonly clientMtu: number;
  /** All connections between services are encrypted and authenticated. */
  readonly secure: boolean;
  readonly family: LabFamily;
  readonly edge: LabEdge;
  /** Default: `plain`. */
  readonly hosts?: (typeof labHosts)[number];
}

export const defaultOptions: LabOptions = {
  name: "baton",
  instances: 3,
  gateways: 1,
  trackers: 3,
  coordinators: 1,
  clients: 1,
  nats: 1,
  hosting: 0,
  mtu: 1500,
  clientMtu: 1500,
  secure: false,
  family: "ipv4",
  edge: "gateways",
};

type Count = Exclude<keyof LabOptions, "name" | "secure" | "family" | "edge" | "hosts">;

interface Bound {
  readonly min: number;
  readonly max: number;
}

/** The smallest MTU is the one that IPv6 requires. */
export const bounds: Readonly<Record<Count, Bound>> = {
  instances: { min: 2, max: 9 },
  gateways: { min: 1, max: 9 },
  trackers: { min: 1, max: 9 },
  coordinators: { min: 1, max: 9 },
  clients: { min: 1, max: 9 },
  nats: { min: 1, max: 9 },
  hosting: { min: 0, max: 9 },
  mtu: { min: 1280, max: 9000 },
  clientMtu: { min: 1280, max: 9000 },
};

const labNamePattern = /^[a-z](?:[a-z0-9-]{0,30}[a-z0-9])?$/;

export type CheckedOptions =
  { readonly ok: true; readonly options: LabOptions } | { readonly ok: false; readonly message: string };

export function checkOptions(options: LabOptions): CheckedOptions {
  if (!labNamePattern.test(options.name)) {
    const expected = "at most 32 lower-case letters, digits and hyphens, with a letter first and no hyphen last";
    return { ok: false, message: `--name ${options.name}: expected ${expected}` };
  }
  if ((options.edge === "ovn" || options.edge === "cloud") && options.family !== "ipv4")
    return { ok: false, message: `--family ${options.family}: a lab with --edge ${options.edge} has only ipv4` };
  for (const [key, { min, max }] of Object.entries(bounds)) {
    const value = options[key as Count];
    if (key === "trackers" && value === 0 && options.hosting > 0) continue;
    if (Number.isSafeInteger(value) && value >= min && value <= max) continue;
    return { ok: false, message: `--${flagOf(key)} ${value}: expected a whole number from ${min} to ${max}` };
  }
  return { ok: true, options };
}

export function flagOf(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}
