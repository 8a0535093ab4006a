/** What a trait can add to a pair. Pure. */
import type { ClientKind } from "./judgement.ts";
import type { Family, Host, Layout } from "./layout.ts";

export type Machine = Host | `in-${Host}` | "switch" | "router" | "far" | "near" | "back";

/** The host for which a trait writes its settings. */
export interface Place extends Layout {
  readonly host: Host;
  /** The floating address that clients use. */
  readonly address: string;
  file(name: string): string;
  namespace(machine: Machine): string;
  /** The command for server.script.ts. */
  server(name: string, address: string, port: number): string;
}

export interface Server {
  readonly machine: Machine;
  readonly command: string;
  readonly port: number;
}

export interface ClientGroup {
  readonly name: string;
  readonly kind: ClientKind;
  /** Default: far, the floating address, and the port of the common server. */
  readonly from?: Machine;
  readonly address?: string;
  readonly port?: number;
  /** One client for each source address. */
  readonly sources?: readonly string[];
  readonly mayLetGo?: true;
}

export interface Texts {
  /** Shell commands: when a host boots, once at the clients' machine, in the track script, and in the notify script. */
  readonly boot?: (place: Place) => string;
  readonly atFar?: (place: Place) => string;
  readonly check?: (place: Place) => string;
  readonly notify?: (place: Place) => string;
  /** A part of the host's nftables.conf. */
  readonly rules?: (place: Place) => string;
  /** Lines for keepalived's vrrp_instance. */
  readonly vrrp?: (place: Place) => string;
}

export interface Trait extends Texts {
  /** A pair has at most one trait of each group. */
  readonly group: string;
  /** Traits and events with which the pair does not work even without baton. */
  readonly excludes?: readonly string[];
  readonly family?: Family;
  /** baton need not keep any connection of such a pair. */
  readonly mayLetGo?: true;
  /** VRRP and baton's peers use the inner network. */
  readonly innerPeers?: true;
  /** A second floating address is the gateway of the inner network. */
  readonly innerGateway?: true;
  /** The router has a route for the address, and keepalived adds it to no device. */
  readonly routed?: true;
  readonly container?: true;
  readonly servers?: (place: Place) => readonly Server[];
  /** Servers on other machines, which no event affects. */
  readonly otherServers?: (place: Place) => readonly Server[];
  readonly clients?: (place: Place) => readonly ClientGroup[];
}
