/** The facts about a host on which the agent's rules depend, beside its desired state. */
import type { AddressFamily, IpAddress, Prefix } from "../../../core/flow/address.ts";
import type { Port } from "../../../core/flow/port.ts";
import type { ClientWatch } from "../../../core/node/clients.ts";
import type { GuardedDevices } from "../nft/ipv6-forwarding.ts";
import type { MarkLayout } from "../nft/mark.ts";
import type { VirtualService } from "../nft/virtual-services.ts";

/** Networks outside the fabric that the host reaches without a gateway. */
export interface NearbyNetworks {
  /** On devices of their own, such as the bridge of containers. No client can be there. */
  readonly attached: readonly Prefix[];
  /** Behind other next hops than the default route's, such as the pods of other machines. Undefined: too many to list. */
  readonly routed: readonly Prefix[] | undefined;
}

export interface PassingHost extends NearbyNetworks {
  readonly virtualServices: readonly VirtualService[];
  /** Those of them whose replies may bypass this host. */
  readonly directServices?: readonly VirtualService[];
}

/** A port that the agent or its tracker listens on. */
export interface HostedPort {
  readonly protocol: "tcp" | "udp";
  /** Undefined: every address of the host. */
  readonly address: IpAddress | undefined;
  readonly port: number;
}

/** A bridge that passes frames to the hooks of IP: see bridge-rules.ts. */
export interface FilteringBridge {
  readonly name: string;
  readonly linkAddress: string;
  /** Of the frames that it passes there. */
  readonly families: readonly AddressFamily[];
}

export interface LoosenedDevice {
  readonly name: string;
  /** Whether the kernel's filter looks up routes with the packet's mark (`src_valid_mark`). */
  readonly usesMarks: boolean;
}

/** Stands for the device of a private address that the host has lost. Its rules and sets stay until the address is back. */
export const absentDevice = "baton/absent";

/** Properties of the host that the rules depend on. */
export interface AgentHost {
  readonly marks: MarkLayout;
  /** Device of each private address. */
  readonly deviceOf: ReadonlyMap<IpAddress, string>;
  /** Link-layer addresses that the kernel has found for the other ends of direct channels. */
  readonly neighbours?: ReadonlyMap<IpAddress, string>;
  readonly filteringBridges?: readonly FilteringBridge[];
  /** Source address of the IPv4 default route, if it is known. */
  readonly defaultSource?: IpAddress | undefined;
  /** Devices on which baton has enabled forwarding. Only baton's own packets may be forwarded there. */
  readonly guardedDevices: readonly string[];
  /** The same for IPv6; none by default. */
  readonly guardedIpv6?: GuardedDevices;
  /** Devices whose strict reverse-path filter baton has made loose. */
  readonly loosenedDevices?: readonly LoosenedDevice[] | undefined;
  /** Devices at which a tc filter lets copies arrive, in the order of their marks: see reentry-rules.ts. */
  readonly reentryDevices?: readonly string[];
  /**
   * Track only connections with external peers; false if other rules of the host need all connections to be tracked.
   */
  readonly trackExternalOnly: boolean;
  /** Addresses of this host whose connections are tracked even with peers in the fabric. */
  readonly trackedInFabric?: readonly IpAddress[] | undefined;
  /** Set while the kernel is to track only the UDP flows of these ports, which may be none. Never set during a remap. */
  readonly trackedAtRest?: readonly Port[] | undefined;
  /** Whether rules of other programs may exempt packets from connection tracking. */
  readonly othersUntrack?: boolean;
  /** Addresses of coordinators, trackers and NATS servers. Connections to them are never held. */
  readonly controlPeers?: readonly IpAddress[];
  /** Ports of the agent and its tracker that only the fabric may reach. */
  readonly hostedPorts: readonly HostedPort[];
  /** By default the host has only its default route, and no IPVS. */
  readonly passing?: PassingHost | undefined;
  /** Watches of clients that the watch order adds to those of the state. */
  readonly lastingWatches?: readonly ClientWatch[];
  /** False prepares the host for an older agent: see nft/hook-chains.ts. */
  readonly verdictMaps?: boolean | undefined;
}
