/**
 * The JSON messages that baton publishes on NATS, as schemas. Later versions add fields, which the schemas drop, and
 * cluster events, which subscribers skip.
 */
import { z } from "zod";
import { connectionBatch } from "../../core/api/connection-events.ts";
import { jsonCount as count, jsonTime as time } from "../../core/api/json.ts";
import { remapMessage } from "../../core/api/remap-json.ts";

/** One message on `baton.audit.ACTION`, in the stream BATON_AUDIT. */
export const auditMessage = z
  .object({
    action: z.string().describe("for example remap-create, address-add or shard-move"),
    at: time,
    by: z.string().describe("who requested it"),
    record: z.string().optional().describe("messages with the same record are the same action"),
  })
  .catchall(z.union([z.string(), z.number(), z.null()]))
  .describe("An operator's action that took effect; the other fields say what it was about");
export type AuditMessage = z.infer<typeof auditMessage>;

const member = z.object({
  name: z.string(),
  roles: z.array(z.string()),
  address: z.string().describe("endpoint of its gRPC calls, or its gossip address if it has none"),
  state: z.enum(["alive", "suspect", "dead", "left"]),
  load: z.number().min(0).max(1),
  loadUnknown: z.boolean().optional().describe("the member has reported no load yet, and load is 0"),
  services: z.record(z.string(), z.string()),
  labels: z.record(z.string(), z.string()),
  hosting: z.enum(["ready", "closed", "draining"]).optional(),
  cpus: z.number().optional(),
  memoryMiB: z.number().optional(),
  gossip: z.string(),
  incarnation: count,
});
export type MemberMessage = z.infer<typeof member>;

const led = { at: time, term: count, by: z.string().describe("coordinator that published the event") };
const shard = { at: time, shard: count, epoch: count };
const buckets = { at: time, address: z.string(), buckets: count, generation: count, epoch: count, by: z.string() };
const drain = { at: time, remap: z.string(), address: z.string(), source: z.string(), target: z.string() };

const clusterEvents = [
  z.object({
    event: z.enum(["member-joined", "member-updated", "member-suspect", "member-alive", "member-dead", "member-left"]),
    ...led,
    member,
  }),
  z.object({ event: z.literal("members"), ...led, members: z.array(member) }),
  z.object({
    event: z.enum(["shard-joining", "shard-tailing", "shard-serving", "shard-leaving", "shard-gone"]),
    ...shard,
    tracker: z.string(),
  }),
  z.object({
    event: z.literal("shard-placed"),
    ...shard,
    by: z.string(),
    role: z.enum(["primary", "standby"]),
    from: z.string().optional(),
    to: z.string().optional(),
    reason: z.string(),
    text: z.string(),
  }),
  z.object({ event: z.literal("shard-move"), ...shard, by: z.string(), to: z.string() }),
  z.object({ event: z.literal("shard-unpin"), ...shard, by: z.string() }),
  z.object({ event: z.enum(["address-buckets", "address-settled"]), ...buckets }),
  z.object({
    event: z.literal("floating-moved"),
    at: time,
    address: z.string(),
    to: z.string().describe("instance that has begun to hold the address"),
    from: z.string().optional().describe("instance that held it before, if its name is known"),
    fromAddress: z.string().optional().describe("own address of the host that held it before, if one is known"),
  }),
  z.object({
    event: z.literal("remap-stalled"),
    ...drain,
    place: z.string().describe("where the packets of old connections are lost"),
    message: z.string(),
  }),
  z.object({ event: z.literal("remap-stall-ended"), ...drain }),
] as const;

/** One message on `baton.cluster.EVENT`, in the stream BATON_CLUSTER. */
export const clusterMessage = z
  .discriminatedUnion("event", clusterEvents)
  .describe("A change of members, shards, buckets, floating addresses or stalls; later versions add events");
export type ClusterMessage = z.infer<typeof clusterMessage>;

/** Whether {@link clusterMessage} accepts events of this name. */
export function isKnownClusterEvent(name: string): boolean {
  return clusterEvents.some(({ shape }) => shape.event.safeParse(name).success);
}

/** The schemas that the package publishes in `schemas/`, by file name. */
export const publishedSchemas = {
  remap: remapMessage,
  audit: auditMessage,
  cluster: clusterMessage,
  connections: connectionBatch,
} as const;

/** JSON Schema (draft 2020-12) of one of them. It accepts fields that it does not name. */
export function jsonSchemaOf(name: keyof typeof publishedSchemas): object {
  return z.toJSONSchema(publishedSchemas[name], { io: "input" });
}
