/** Configuration of a tracker. */
import { z } from "zod";
import { gossipField } from "../../src/cluster/membership/config.ts";
import { shardsMax } from "../../src/core/flow/events.ts";
import { endpointField, identityField, listenField, nameField, natsField } from "../../src/runtime/config-fields.ts";
import { logLevels } from "../../src/runtime/log.ts";
import { rebuildField, streamField } from "../../src/tracker/setup.ts";

const trackersMax = 64;

export const trackerConfigSchema = z
  .strictObject({
    /** Name of the tracker, unique in the cluster; one of `trackers`. */
    name: nameField,
    listen: z.array(endpointField).min(1).max(16),
    /**
     * The trackers that a new cluster starts with, and their endpoints. Later only this tracker's own entry is used:
     * other members connect to its endpoint.
     */
    trackers: z
      .array(z.strictObject({ name: nameField, endpoint: endpointField }))
      .min(1)
      .max(trackersMax),
    nats: natsField,
    /** Directory of the database. */
    dataDirectory: z.string().min(1),
    /** Number of shards of the cluster's flow table. It must be the same on all members and can never change. */
    shards: z.int().min(1).max(shardsMax).default(32),
    stream: streamField,
    rebuild: rebuildField,
    /** `closed`: the tracker keeps its shards and gets no new ones. `reserve`: it holds shards only while too few others accept them. */
    hosting: z.enum(["ready", "closed", "reserve"]).default("ready"),
    /** Settings of the gossip; see src/cluster/membership/config.ts. */
    gossip: gossipField,
    /** File with this service's certificate and keys, which `baton join` writes. */
    identity: identityField,
    admin: z.strictObject({ listen: listenField }).optional(),
    log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
  })
  .refine(({ name, trackers }) => trackers.some((tracker) => tracker.name === name), {
    error: "an entry with this tracker's name",
    path: ["trackers"],
  })
  .refine(({ trackers }) => new Set(trackers.map(({ name }) => name)).size === trackers.length, {
    error: "distinct names",
    path: ["trackers"],
  });

export type TrackerConfig = z.infer<typeof trackerConfigSchema>;
