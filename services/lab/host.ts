/** A host of the lab, and its cables. */
import type { Numbered } from "./addresses.ts";

/** An `instance` has an agent, and a `server` and a `router` have no part of baton. */
export type HostRole = "client" | "gateway" | "router" | "instance" | "server" | "nats" | "tracker" | "coordinator";
export type NetworkName = "fabric" | "clients" | "uplink";

/** A veth pair that connects a host to a network. */
export interface Cable {
  /** The interface of the host. */
  readonly device: "eth0" | "eth1" | "eth2";
  /** The other end, a bridge port in the fabric's namespace. Interface names have at most 15 characters. */
  readonly port: string;
  readonly network: NetworkName;
  readonly linkAddress: string;
  readonly mtu: number;
  readonly numbers: readonly Numbered[];
}

export interface Host {
  /** Name that users give to commands, such as vm-a. */
  readonly name: string;
  readonly namespace: string;
  readonly role: HostRole;
  readonly cables: readonly Cable[];
  /** The gateways of its default route; empty if it has no default route. */
  readonly defaultVia: readonly Numbered[];
  readonly forwards: boolean;
  /** Its programs may listen at an address that the host does not have. */
  readonly bindsAnyAddress?: true;
  /** Its reverse-path filter is strict, as in the RHEL family. */
  readonly filtersStrictly?: true;
  readonly sendsNoRedirects?: true;
  /** Default: 24. */
  readonly ipv4PrefixLength?: number;
  /** Further routes and routing rules, as lines for `ip -batch`. */
  readonly routes?: readonly string[];
  /** The families of its addresses. Its services listen on the first one. */
  readonly families: readonly [keyof Numbered, ...(keyof Numbered)[]];
}
