/** Configuration of a coordinator. */

import { z } from "zod";
import { serverNameOf } from "../cluster/authority/server-names.ts";
import { gossipField } from "../cluster/membership/config.ts";
import { defaultBrake } from "../core/failover/brake.ts";
import { shardsMax } from "../core/flow/events.ts";
import {
  addressField,
  endpointField,
  identityField,
  listenField,
  nameField,
  natsField,
  prefixField,
} from "../runtime/config-fields.ts";
import { logLevels } from "../runtime/log.ts";
import { edgesField } from "./edges/config.ts";

const boundMsMax = 600_000;
const trackersMsMax = 86_400_000;
const sourceLostMsMax = 86_400_000;

export const coordinatorConfigSchema = z.strictObject({
  /** Name of the coordinator, unique in the cluster. */
  name: nameField,
  listen: z.array(endpointField).min(1).max(16),
  /** Endpoint at which nodes and clients reach this coordinator when it leads. Default: the first one of `listen`. */
  advertise: endpointField.optional(),
  trackers: z.array(endpointField).min(1).max(64),
  nats: natsField,
  /** Prefixes of the fabric. baton never changes traffic whose other end is in one of them. */
  fabric: z.array(prefixField).min(1).max(64),
  /**
   * Prefixes of the public addresses. Gateways translate packets to mapped addresses and drop those to other addresses.
   */
  publicPrefixes: z.array(prefixField).max(64).default([]),
  /** Drivers of edges. */
  edges: edgesField,
  /** Source address of proof packets. No host may use it. */
  probeSource: addressField.prefault("192.0.2.1"),
  /** Initial address mappings. Each is added once, when its instance is first known. */
  addresses: z
    .array(z.strictObject({ address: addressField, instance: nameField, private: addressField.optional() }))
    .max(10_000)
    .default([]),
  /** Number of shards of the cluster's flow table. It must be the same in all configurations, and can never change. */
  shards: z.int().min(1).max(shardsMax).default(32),
  /** The instances host the shards. Hosts that join inherit this. */
  hosting: z.boolean().default(false),
  bounds: z
    .strictObject({
      /** Maximum time that the nodes may take in `preparing`, and then in `arming`. After that the remap is aborted. */
      preparingMs: z.int().min(100).max(boundMsMax).default(10_000),
      armingMs: z.int().min(100).max(boundMsMax).default(10_000),
      /** Maximum time that the trackers may then take to apply the source's flows. Default: no limit. */
      trackersMs: z.int().min(100).max(trackersMsMax).optional(),
      /**
       * The source of a draining remap counts as lost when neither its agent nor its kernel has answered for this long.
       */
      sourceLostMs: z.int().min(1_000).max(sourceLostMsMax).default(300_000),
      /** The same after a failover from a host that did not answer. Then its clients get resets. */
      failoverLostMs: z.int().min(1_000).max(sourceLostMsMax).default(20_000),
    })
    .prefault({}),
  /** The brake: no address fails over while more than `hostsMax` holders have failed within `withinMs`. */
  failover: z
    .strictObject({
      hostsMax: z.int().min(1).max(100_000).default(defaultBrake.hostsMax),
      withinMs: z.int().min(1_000).max(86_400_000).default(defaultBrake.withinMs),
    })
    .prefault({}),
  /** A leader that has not renewed its lease for this long is replaced. */
  leaseMs: z.int().min(500).max(60_000).default(3_000),
  /** Creates or deletes the stream of connection events, which agents publish while it exists. Default: no change. */
  connectionEvents: z.boolean().optional(),
  /** The stream drops its oldest events at either limit. Only a coordinator with `connectionEvents: true` applies them. */
  connectionRetention: z
    .strictObject({
      maxAgeMs: z.int().min(1_000).max(315_360_000_000).default(604_800_000),
      /** Default: by the room in NATS (src/cluster/bus/history-size.ts). */
      maxBytes: z.int().min(1_048_576).exactOptional(),
    })
    .prefault({}),
  store: z
    .strictObject({
      /** Number of JetStream replicas of the bucket and of the streams. */
      replicas: z.union([z.literal(1), z.literal(3), z.literal(5)]).default(1),
      /**
       * Size limit of each of the streams BATON_REMAPS and BATON_AUDIT, bytes. Default: 64 MiB for new streams; existing
       * ones keep their limits.
       */
      streamBytesMax: z.int().min(1_048_576).exactOptional(),
    })
    .prefault({}),
  /** Membership settings; see src/cluster/membership/config.ts. */
  gossip: gossipField,
  /** File with this service's certificate and keys, which `baton join` writes. */
  identity: identityField,
  /** Makes this coordinator an authority of the cluster; `baton init` writes it. */
  authority: z
    .strictObject({
      /** File with the authority's certificate and key. */
      file: z.string().min(1),
      /** The part of nats-server's configuration that says who may connect. Without it, this host runs no nats-server. */
      natsUsersFile: z.string().min(1).optional(),
      /** Further host names and IP addresses at which clients reach this coordinator or its nats-server. */
      names: z
        .array(z.string().refine((text) => serverNameOf(text) !== undefined, { error: "a host name or an IP address" }))
        .max(16)
        .optional(),
      natsPidFile: z.string().min(1).default("/run/baton-nats/nats.pid"),
    })
    .optional(),
  admin: z.strictObject({ listen: listenField }).optional(),
  log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
});

export type CoordinatorConfig = z.infer<typeof coordinatorConfigSchema>;
