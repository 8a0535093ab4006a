/** Configuration of an agent. */

import { join } from "node:path";
import { z } from "zod";
import { defaultBufferedMax } from "../cluster/bus/flow-publisher.ts";
import { addressesPerDeviceMax } from "../cluster/rpc/limits.ts";
import { quietClientMs } from "../core/api/udp-policy.ts";
import { defaultProbesPerSecond } from "../core/failover/packet-budget.ts";
import { defaultFlushLimits } from "../core/flow/flush-window.ts";
import { portsPerAddressMax } from "../core/flow/port.ts";
import { commandField, floatingFields } from "../floating/config.ts";
import { trackingKinds } from "../host/dataplane/agent/tracking-plan.ts";
import { markMaskField } from "../host/dataplane/nft/mark-mask.ts";
import { conntrackReceiveBufferBytes } from "../host/kernel/conntrack/conntrack-events.ts";
import {
  addressField,
  endpointField,
  identityField,
  listenField,
  nameField,
  natsField,
  udpPortField,
} from "../runtime/config-fields.ts";
import { logLevels } from "../runtime/log.ts";
import { hostingField, seedsOf } from "./hosting/config.ts";

const settings = z.strictObject({
  /** Name of the instance, unique in the cluster. */
  name: nameField,
  coordinators: z.array(endpointField).min(1).max(16),
  trackers: z.array(endpointField).min(1).max(64),
  nats: natsField,
  /** Addresses of this host to which public addresses may be mapped, in order of preference. */
  privateAddresses: z.array(addressField).min(1).max(addressesPerDeviceMax),
  /**
   * Address at which tunnels of other instances reach this host, if they can't reach its private addresses. If two
   * instances that are not on one link both have one, the channel between them is encrypted.
   */
  tunnelAddress: addressField.optional(),
  /** Whether this host supports channels of kind `ssh`. They need OpenSSH's client and server, and /dev/net/tun. */
  sshTunnels: z.boolean().default(false),
  /** Holds the last applied state, and the original values of the sysctls that baton has changed. */
  stateDirectory: z.string().min(1),
  /** File with this service's certificate and keys, which `baton join` writes. */
  identity: identityField,
  admin: z.strictObject({ listen: listenField }).optional(),
  /** Number of shards of the cluster's flow table. It must be the same on all services and can't be changed later. */
  shards: z.int().min(1).max(4096).default(32),
  /** Bits of the packet mark that baton uses: 12 contiguous bits. */
  markMask: markMaskField,
  /** How flow events are published. */
  events: z
    .strictObject({
      /** Time for which changes are collected before they are sent, while the cluster is within its budget. */
      windowMinMs: z.int().min(0).max(60_000).default(defaultFlushLimits.windowMinMs),
      /** Longest such time. 0: changes are never collected, and short connections are published, not only counted. */
      windowMaxMs: z.int().min(0).max(60_000).default(defaultFlushLimits.windowMaxMs),
      /**
       * Flow event messages a second that the whole cluster may send. It must be the same on all agents. While the
       * cluster sends more, all agents collect changes for longer.
       */
      messagesPerSecond: z.int().min(1).max(1_000_000).default(defaultFlushLimits.messagesPerSecond),
      /**
       * Changes that are buffered while NATS is unreachable. Further changes are dropped and replaced by a snapshot.
       */
      waitingMax: z.int().min(1).max(10_000_000).default(defaultBufferedMax),
      /** Connection events that wait for NATS. Further ones are dropped, and reported as a gap. */
      connectionBufferBytes: z.int().min(65_536).max(1_073_741_824).default(67_108_864),
      /** Makes the kernel count for connection events. Default: true, unless the host has had them under version 0.5.0. */
      countBytes: z.boolean().optional(),
    })
    .prefault({})
    .refine(({ windowMinMs, windowMaxMs }) => windowMinMs <= windowMaxMs, {
      error: "at least windowMinMs",
      path: ["windowMaxMs"],
    }),
  /**
   * Forward packets of followed connections from the ingress hook, past routing and the host's firewall, where that is
   * possible.
   */
  fastPath: z.boolean().default(true),
  /** False: the hooks have a rule for each group of addresses, and no verdict maps. */
  verdictMaps: z.boolean().default(true),
  /** `on-demand`: the agent tracks connections and publishes their events only while it takes part in a remap. */
  tracking: z.enum(trackingKinds).default("always"),
  conntrack: z
    .strictObject({
      /** `all`: also tracks connections within the fabric, for hosts whose own rules rely on that. */
      scope: z.enum(["external", "all"]).default("external"),
      /**
       * Kernel buffer for connection events that the agent has not read yet. If it overflows, the agent lists all
       * connections again.
       */
      eventBufferBytes: z.int().min(65_536).max(1_073_741_824).default(conntrackReceiveBufferBytes),
      /** UDP ports that are tracked all the time with `tracking: on-demand`, so that their silent flows are known. */
      ports: z.array(udpPortField).max(portsPerAddressMax).default([]),
      /** Time for which a remap lets this host watch its other UDP servers, if it has not tracked them. */
      watchMs: z.int().min(0).max(600_000).default(quietClientMs),
    })
    .prefault({}),
  /** Takes this host offline at the end of a remap with `--offline-source`. Without it, such remaps are refused. */
  offlineHook: z
    .strictObject({
      /** BATON_REMAP and BATON_INSTANCE are set in its environment. */
      command: commandField,
      timeoutMs: z.int().min(100).max(3_600_000).default(60_000),
    })
    .optional(),
  /** TCP and UDP port at which the agent answers `baton rehearse`, on all addresses. */
  rehearsalPort: z.int().min(1).max(65_535).optional(),
  /** ARP requests and neighbour solicitations that the agent may send on each device. */
  probesPerSecond: z.int().min(defaultProbesPerSecond).max(1_000).optional(),
  ...floatingFields,
  floating: floatingFields.floating.optional(),
  /** Whether this agent hosts a tracker: true, false, closed, or a section of settings. */
  hosting: hostingField,
  log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
});

export const agentConfigSchema = settings
  .refine((config) => !config.hosting.enabled || config.hosting.gossip !== undefined || seedsOf(config).length > 0, {
    error: "a gossip section with seeds, because no coordinator or tracker is given as host:port",
    path: ["hosting"],
  })
  .refine(
    ({ floating = [], privateAddresses }) => !floating.some(({ address }) => privateAddresses.includes(address)),
    {
      error: "only addresses that stay at this host: remove the floating ones from this list, and restart the agent",
      path: ["privateAddresses"],
    },
  );

export type AgentConfig = z.infer<typeof agentConfigSchema>;

/** Has the last state from a coordinator. */
export function agentStateFile({ stateDirectory }: { readonly stateDirectory: string }): string {
  return join(stateDirectory, "state");
}
