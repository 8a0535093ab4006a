/**
 * The JSON form of a remap, for the CLI and for NATS, where each change is one message on `baton.remaps.<id>`.
 *
 * Times are in RFC 3339 and durations in milliseconds. Zeros are included. A field is absent only if it was not
 * measured or does not apply.
 */

import { z } from "zod";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import { errorCodes } from "./error.ts";
import { jsonCount as count, type JsonObject, jsonTime as time, timeText } from "./json.ts";
import { type ChannelKind, policyMessage, policyOfMessage, policyToJson } from "./policy.ts";
import { receivedCause } from "./released-phrases.ts";
import { hookOutcomes, type Remap, type RemapChannel, type RemapClients, remapPhases } from "./remap.ts";

const byteCount = z.number().min(0);
const side = z.object({ accepted: count, refused: count, resets: count });
const groups = z.array(z.object({ name: z.string(), flows: count })).readonly();

/** Optional fields that are the same in a remap and in its JSON. */
const plainFields = z.object({
  warnings: z.array(z.string()).readonly().exactOptional().describe("what may harm clients"),
  checks: z
    .array(
      z.object({
        check: z.string(),
        passing: z.boolean(),
        message: z.string(),
        deferred: z.boolean().exactOptional().describe("it is decided after the address has arrived"),
        overdue: z.boolean().exactOptional().describe("it was deferred, and has not passed in time"),
      }),
    )
    .readonly()
    .exactOptional(),
  rampToPercent: count.exactOptional().describe("present while a ramp is under way"),
  sides: z.object({ source: side, target: side }).exactOptional().describe("present for a remap with a share"),
  busy: z.object({ ports: groups, networks: groups, ages: groups }).exactOptional().describe("the remaining flows"),
  companions: z.array(z.string()).readonly().exactOptional().describe("remaps of the other addresses of the group"),
  failover: z.string().exactOptional().describe("why the coordinators started the remap"),
  returned: z.string().exactOptional().describe("why the address went back to the source, which is therefore not free"),
  flowsUnknown: z.literal(true).exactOptional().describe("nobody has counted the source's connections"),
});
type PlainFields = z.infer<typeof plainFields>;
const plainNames = Object.keys(plainFields.shape) as (keyof PlainFields)[];

function plainOf(from: PlainFields): PlainFields {
  return Object.fromEntries(plainNames.flatMap((name) => (from[name] === undefined ? [] : [[name, from[name]]])));
}

const clientsMessage = z.object({
  reached: z.boolean().describe("a new client's packet has reached the target"),
  firstServedAt: time.optional().describe("absent: the target has served no client"),
  unserved: z.array(z.string()).optional().describe("ports whose clients are refused or get no answer"),
});

function clientsToJson({ reached, firstServedAtMs: atMs, unserved }: RemapClients): JsonObject {
  return { reached, ...(atMs !== undefined && { firstServedAt: timeText(atMs) }), ...(unserved && { unserved }) };
}

function clientsOfMessage({ reached, firstServedAt: at, unserved }: z.infer<typeof clientsMessage>): RemapClients {
  return {
    reached,
    ...(at !== undefined && { firstServedAtMs: Date.parse(at) }),
    ...(unserved && { unserved: unserved as Port[] }),
  };
}

/** One message on `baton.remaps.ID`, in the stream BATON_REMAPS. */
export const remapMessage = z
  .object({
    id: z.string(),
    address: z.string().describe("public address"),
    source: z.string(),
    sourcePrivate: z.string(),
    target: z.string(),
    targetPrivate: z.string(),
    generation: count,
    phase: z.enum(remapPhases),
    outcome: z
      .enum(["completed", "cut", "source-lost", "target-lost", "aborted"])
      .optional()
      .describe("present once the remap has ended"),
    requestedBy: z.string(),
    phaseAt: z.partialRecord(z.enum(remapPhases), time).describe("when each phase was entered"),
    takenOverAt: time.optional().describe("when the target took the address over by itself, before the phases"),
    policy: policyMessage,
    channel: z
      .object({
        kind: z.string(),
        mtu: count,
        provenMtu: count,
        reason: z.string().optional().describe("why this kind was chosen; absent if the request has named it"),
        fastPath: z.boolean().optional().describe("whether the target forwards old connections by its fast path"),
        fastPathObstacle: z.string().optional().describe("why it does not"),
      })
      .optional()
      .describe("absent until a channel is chosen"),
    flows: z.object({
      atSwitch: count,
      remaining: count,
      closed: count,
      ended: z
        .object({ closedByClient: count, closedByServer: count, resetByClient: count, resetByServer: count })
        .exactOptional()
        .describe("who sent the first FIN or reset of those of closed; absent if the source has watched none"),
      interrupted: count
        .exactOptional()
        .describe("those of closed that the server has reset, or that ended because it stopped; absent if none"),
      superseded: count,
      cut: count,
      lost: count,
      newAtTarget: count,
    }),
    followed: z.object({ packets: byteCount, bytes: byteCount }),
    switchMs: z.number().optional(),
    longestSilenceMs: z.number().optional(),
    waitingFor: z.array(
      z.object({
        node: z.string(),
        since: time,
        what: z.string(),
        cause: z.string().optional().describe("a code for programs; later versions add some"),
      }),
    ),
    stall: z
      .object({ place: z.string().describe("where the packets are lost"), message: z.string() })
      .optional()
      .describe("present while the old connections of a drain don't work"),
    error: z
      .object({ code: z.enum(errorCodes), message: z.string() })
      .optional()
      .describe("why the remap was aborted, or what blocks it now"),
    offline: z.object({ outcome: z.enum(hookOutcomes), message: z.string() }).optional(),
    remarks: z.array(z.string()).optional(),
    ...plainFields.shape,
    estimate: z
      .object({ endsAt: time.optional().describe("absent: the number of flows does not fall") })
      .optional()
      .describe("when the drain will probably end"),
    clients: clientsMessage.optional().describe("what the target has seen of new clients; absent: not known"),
  })
  .describe("State of a remap after a change; the newest message of a remap is valid");
export type RemapMessage = z.infer<typeof remapMessage>;

export function remapToJson(remap: Remap): JsonObject {
  const { channel, error, estimate } = remap;
  return {
    id: remap.id,
    address: remap.address,
    source: remap.source,
    sourcePrivate: remap.sourcePrivate,
    target: remap.target,
    targetPrivate: remap.targetPrivate,
    generation: Number(remap.generation),
    phase: remap.phase,
    ...(remap.outcome !== undefined && { outcome: remap.outcome }),
    requestedBy: remap.requestedBy,
    phaseAt: phaseTimes(remap),
    ...(remap.takenOverAtMs !== undefined && { takenOverAt: timeText(remap.takenOverAtMs) }),
    policy: policyToJson(remap.policy),
    ...(channel && { channel: channelToJson(channel) }),
    flows: {
      atSwitch: remap.flows.atSwitch,
      remaining: remap.flows.remaining,
      closed: remap.flows.closed,
      ...(remap.flows.ended && { ended: { ...remap.flows.ended } }),
      ...(remap.flows.interrupted !== undefined && { interrupted: remap.flows.interrupted }),
      superseded: remap.flows.superseded,
      cut: remap.flows.cut,
      lost: remap.flows.lost,
      newAtTarget: remap.flows.newAtTarget,
    },
    followed: { packets: Number(remap.followed.packets), bytes: Number(remap.followed.bytes) },
    ...(remap.switchMs !== undefined && { switchMs: remap.switchMs }),
    ...(remap.longestSilenceMs !== undefined && { longestSilenceMs: remap.longestSilenceMs }),
    waitingFor: remap.waitingFor.map(({ node, sinceMs, what, cause }) => ({
      node,
      since: timeText(sinceMs),
      what,
      ...(cause && { cause }),
    })),
    ...(remap.stall && { stall: { place: remap.stall.place, message: remap.stall.message } }),
    ...(error && { error: { code: error.code, message: error.message } }),
    ...(remap.offline && { offline: { outcome: remap.offline.outcome, message: remap.offline.message } }),
    ...(remap.remarks !== undefined && remap.remarks.length > 0 && { remarks: remap.remarks }),
    ...plainOf(remap),
    ...(estimate && { estimate: estimate.endsAtMs === undefined ? {} : { endsAt: timeText(estimate.endsAtMs) } }),
    ...(remap.clients && { clients: clientsToJson(remap.clients) }),
  };
}

/** One line of JSON, without a newline at the end. */
export function remapToText(remap: Remap): string {
  return JSON.stringify(remapToJson(remap));
}

export function channelToJson({ kind, mtu, provenMtu, reason, fastPathObstacle }: RemapChannel): JsonObject {
  const fastPath = fastPathObstacle === "";
  return {
    kind,
    mtu,
    provenMtu,
    ...(reason && { reason }),
    ...(fastPathObstacle !== undefined && { fastPath }),
    ...(fastPathObstacle && { fastPathObstacle }),
  };
}

/**
 * The inverse of {@link remapToJson}; undefined if an address is invalid. The parser of addresses is an argument, because
 * `parseIpAddress` needs Node.js.
 */
export function remapOfMessage(
  message: RemapMessage,
  parseAddress: (text: string) => IpAddress | undefined,
): Remap | undefined {
  const [address, sourcePrivate, targetPrivate] = [message.address, message.sourcePrivate, message.targetPrivate].map(
    parseAddress,
  );
  if (address === undefined || sourcePrivate === undefined || targetPrivate === undefined) return undefined;
  const { id, source, target, phase, requestedBy, flows, policy, channel, error, offline, remarks, estimate } = message;
  const times = Object.entries(message.phaseAt).map(([name, at]) => [name, Date.parse(at)] as const);
  return {
    ...{ id, address, source, sourcePrivate, target, targetPrivate, phase, requestedBy, flows },
    generation: BigInt(message.generation),
    phaseAtMs: Object.fromEntries(times),
    ...(message.takenOverAt !== undefined && { takenOverAtMs: Date.parse(message.takenOverAt) }),
    policy: policyOfMessage(policy),
    followed: { packets: BigInt(message.followed.packets), bytes: BigInt(message.followed.bytes) },
    waitingFor: message.waitingFor.map(({ node, since, what, cause: sent }) => {
      const cause = receivedCause("wait", what, sent);
      return { node, sinceMs: Date.parse(since), what, ...(cause && { cause }) };
    }),
    ...(message.outcome !== undefined && { outcome: message.outcome }),
    ...(channel !== undefined && {
      channel: {
        kind: channel.kind as ChannelKind,
        mtu: channel.mtu,
        provenMtu: channel.provenMtu,
        ...(channel.reason !== undefined && { reason: channel.reason }),
        ...(channel.fastPath !== undefined && { fastPathObstacle: channel.fastPathObstacle ?? "" }),
      },
    }),
    ...(message.switchMs !== undefined && { switchMs: message.switchMs }),
    ...(message.longestSilenceMs !== undefined && { longestSilenceMs: message.longestSilenceMs }),
    ...(message.stall !== undefined && { stall: message.stall }),
    ...(error !== undefined && { error }),
    ...(offline !== undefined && { offline }),
    ...(remarks !== undefined && { remarks }),
    ...plainOf(message),
    ...(message.clients && { clients: clientsOfMessage(message.clients) }),
    ...(estimate && { estimate: estimate.endsAt === undefined ? {} : { endsAtMs: Date.parse(estimate.endsAt) } }),
  };
}

function phaseTimes(remap: Remap): JsonObject {
  const entered = remapPhases.flatMap((phase): [string, number][] => {
    const atMs = remap.phaseAtMs[phase];
    return atMs === undefined ? [] : [[phase, atMs]];
  });
  entered.sort(([, a], [, b]) => a - b);
  return Object.fromEntries(entered.map(([phase, atMs]) => [phase, timeText(atMs)]));
}
