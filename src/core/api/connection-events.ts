/** The stream of connection events: its subjects, and the JSON of its messages. */
import { z } from "zod";
import type { IpAddress } from "../flow/address.ts";
import { flowDirections, protocols } from "../flow/flow.ts";
import { connectionEnds } from "./connection-ends.ts";
import { jsonCount as count, jsonTime as time } from "./json.ts";
import { nameInSubject } from "./name.ts";

/** Connection events are on exactly while this stream exists. */
export const connectionStreamName = "BATON_CONNECTIONS";
export const connectionSubjects = "baton.connections.>";

/** `baton.connections.ADDRESS.INSTANCE`, with "-" for each "." and ":" of the address. What is left out is a wildcard. */
export function connectionSubject(address?: IpAddress, instance?: string): string {
  const owner = instance === undefined ? ">" : nameInSubject(instance);
  return `baton.connections.${address?.replace(/[.:]/g, "-") ?? "*"}.${owner}`;
}

export type ConnectionEnd = (typeof connectionEnds)[number];

export const gapCauses = [
  "buffer-full",
  "kernel-overflow",
  "tracking-paused",
  "agent-down",
  "host-lost",
  "stream-lost",
  "expired",
  "unreadable",
] as const;
export type GapCause = (typeof gapCauses)[number];

const id = z.string().describe("events with the same id are repeats: keep the first");
const port = z.int().min(0).max(65_535);
const connection = {
  id,
  connection: z.string().describe("the same in both events of a connection"),
  at: time,
  instance: z.string(),
  protocol: z.enum(protocols),
  address: z.string().describe("the public or floating address"),
  port,
  peer: z.string(),
  peerPort: port,
  direction: z
    .enum(flowDirections)
    .optional()
    .describe("in: the peer began it; out: the instance did; absent: unknown"),
};

const opened = z.object({
  event: z.literal("opened"),
  ...connection,
  found: z.literal(true).optional().describe("the agent found the connection open, so it began before this time"),
});

const closed = z.object({
  event: z.literal("closed"),
  ...connection,
  durationMs: count.describe("since the event opened, without the steps of the instance's clock"),
  end: z.enum(connectionEnds).describe("cut: by baton; lost: with its host"),
  remap: z.string().optional().describe("id of the remap that kept the connection"),
  bytesIn: count.optional().describe("from the peer, with IP headers; present if the kernel counts"),
  bytesOut: count.optional(),
  packetsIn: count.optional(),
  packetsOut: count.optional(),
});

const gap = z.object({
  event: z.literal("gap"),
  id,
  at: time,
  instance: z.string().optional().describe("absent in a gap that the reader has found itself"),
  address: z.string().optional().describe("likewise"),
  from: time,
  to: time,
  cause: z.enum(gapCauses),
  count: count.optional().describe("number of missing events, if it is known"),
  translatedOnly: z.literal(true).optional().describe("the gap concerns only connections that the host translates"),
});

export const connectionEvent = z.discriminatedUnion("event", [opened, closed, gap]);
export type ConnectionEvent = z.infer<typeof connectionEvent>;
export type ConnectionOpened = z.infer<typeof opened>;
export type ConnectionClosed = z.infer<typeof closed>;
export type ConnectionGap = z.infer<typeof gap>;

/** One message in the stream. */
export const connectionBatch = z
  .object({ events: z.array(connectionEvent) })
  .describe("Events of one address at one instance. In the period of a gap, events may be missing or late");
export type ConnectionBatch = z.infer<typeof connectionBatch>;
