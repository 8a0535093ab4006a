/** The settings that a tracker starts with, as a service of its own or as a child process of an agent. */
import { z } from "zod";
import { newStreamBytesMax } from "../cluster/bus/stream-sizes.ts";
import type { LogLevel } from "../runtime/log.ts";

const dayMs = 86_400_000;

/** Section `stream` of a configuration. */
export const streamField = z
  .strictObject({
    /**
     * NATS drops events older than this. A tracker that was offline for longer rebuilds its shards from another
     * tracker's copy or from snapshots of the instances.
     */
    maxAgeMs: z.int().min(60_000).default(dayMs),
    /** Default: 256 MiB for a new stream; an existing one keeps its limit. */
    maxBytes: z.int().min(1_048_576).exactOptional(),
    /** Number of replicas of the stream in a cluster of NATS servers. */
    replicas: z.union([z.literal(1), z.literal(3), z.literal(5)]).default(1),
  })
  .prefault({});

/** Section `rebuild` of a configuration. */
export const rebuildField = z
  .strictObject({
    /**
     * How long a rebuilt shard waits for snapshots of instances that it does not know before it counts as complete. The
     * default exceeds the 10 s within which every instance publishes something, even if it missed the request.
     */
    settleMs: z.int().min(0).max(dayMs).default(15_000),
  })
  .prefault({});

/** Limits of the stream as the bus expects them. */
export function streamLimits({ maxBytes, ...limits }: z.infer<typeof streamField>) {
  return { ...limits, maxBytes: maxBytes ?? newStreamBytesMax.flows, keepsMaxBytes: maxBytes === undefined };
}

export interface TrackerSetup {
  readonly name: string;
  /** Address that other members connect to: host:port or unix:PATH. */
  readonly endpoint: string;
  readonly listen: readonly string[];
  /** File with the certificate and keys; undefined: the tracker has none. */
  readonly identity?: string | undefined;
  readonly nats: { readonly servers: readonly string[] };
  /** Directory of the database. */
  readonly dataDirectory: string;
  /** Number of shards of the cluster. It never changes. */
  readonly shards: number;
  readonly stream: z.infer<typeof streamField>;
  readonly rebuild: z.infer<typeof rebuildField>;
  /** After an upgrade of the files, an agent of version 0.4.0 may start this tracker. It rejects reports with that field. */
  readonly reportsProcessors?: true;
  readonly admin?: { readonly listen: { readonly host: string; readonly port: number } } | undefined;
  readonly log: { readonly level: LogLevel };
}
