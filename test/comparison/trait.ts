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
  /** Shell commands: when a host boots, once at the clients' machine and the router, in the track script, and in the notify script. */
  readonly boot?: (place: Place) => string;
  readonly atFar?: (place: Place) => string;
  readonly atRouter?: (place: Place) => string;
  readonly check?: (place: Place) => string;
  readonly notify?: (place: Place) => string;
  /** A part of the host's nftables.conf. */
  readonly rules?: (place: Place) => string;
  /** Lines for keepalived's vrrp_instance. */
  readonly vrrp?: (place: Place) => string;
  /** Lines for its vrrp_script, and further blocks of its configuration. */
  readonly script?: (place: Place) => string;
  readonly blocks?: (place: Place, priority: number) => string;
  /** Lines for baton's agent.yaml, and options of `baton floating drain`. */
  readonly agent?: (place: Place) => string;
  readonly drainOptions?: (place: Place) => string;
  /** A shell command that prints how many suspicious packets the host's firewall has seen since the last call. */
  readonly logged?: (place: Place) => string;
}

export interface Trait extends Texts {
  /** A pair has at most one trait of each group. */
  readonly group: string;
  /** Traits and events with which the pair does not work even without baton. */
  readonly excludes?: readonly string[];
  readonly family?: Family;
  /** baton need not keep any connection of such a pair. */
  readonly mayLetGo?: true;
  /** baton may refuse a drain, because a firewall drops what it would hand on. */
  readonly mayRefuse?: true;
  /** Keeping its connections harms the clients, and `baton floating add` keeps them. */
  readonly needsInit?: true;
  /** baton can't see that this event has broken the server. So the event may happen only while baton rests. */
  readonly hides?: string;
  readonly noPreempt?: true;
  /** The standby gets baton some seconds before the holder. */
  readonly staggered?: true;
  /** VRRP and baton's peers use the inner network. */
  readonly innerPeers?: true;
  /** A second floating address is the gateway of the inner network. */
  readonly innerGateway?: true;
  /** The router has a route for the address, and keepalived adds it to no device. */
  readonly routed?: true;
  /** The address is a /32 of the provider's network. */
  readonly otherNetwork?: true;
  readonly container?: true;
  readonly servers?: (place: Place) => readonly Server[];
  /** Servers on other machines, which no event affects. */
  readonly otherServers?: (place: Place) => readonly Server[];
  readonly clients?: (place: Place) => readonly ClientGroup[];
}
