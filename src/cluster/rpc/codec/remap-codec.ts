/** Converts remaps, policies and previews to and from protobuf messages. */

import { randomUUID } from "node:crypto";
import { knownCause } from "../../../core/api/cause.ts";
import type { DetailedError } from "../../../core/api/error.ts";
import { receivedCause } from "../../../core/api/released-phrases.ts";
import type { EndCounts, OfflineReport } from "../../../core/api/remap.ts";
import {
  type MtuVerdict,
  type Remap,
  type RemapChannel,
  type RemapFlows,
  type RemapPhase,
  type RemapPreview,
  remapPhases,
  type WaitingFor,
} from "../../../core/api/remap.ts";
import type { Result } from "../../../core/api/result.ts";
import type {
  EndCounts as EndCountsMessage,
  RemapChannel as RemapChannelMessage,
  RemapError as RemapErrorMessage,
  Remap as RemapMessage,
  RemapPreview as RemapPreviewMessage,
  WaitingFor as WaitingForMessage,
} from "../../gen/baton/v1/remap.ts";
import { remapsPerPageMax, waitingForMax } from "../limits.ts";
import { drainToProto, readDrainFields, readRemapClients, remapClientsToProto } from "./drain-codec.ts";
import {
  channelKinds,
  errorCodeNumbers,
  hookOutcomeNumbers,
  outcomes,
  phases,
  readEnum,
  readOptionalEnum,
} from "./enums.ts";
import {
  decode,
  readAddress,
  readCount,
  readDecimal,
  readId,
  readInteger,
  readList,
  readMtu,
  readName,
  readPresent,
  readText,
} from "./fields.ts";
import { policyToProto, readPolicy } from "./policy-codec.ts";
import { readPorts } from "./port-codec.ts";

const refusalsMax = 100;
const remarksMax = 100;
const packetBytesMax = 65_535;

export function remapToProto(remap: Remap): RemapMessage {
  const { flows } = remap;
  return {
    id: remap.id,
    address: remap.address,
    source: remap.source,
    sourcePrivate: remap.sourcePrivate,
    target: remap.target,
    targetPrivate: remap.targetPrivate,
    generation: remap.generation,
    phase: phases[remap.phase],
    outcome: remap.outcome === undefined ? 0 : outcomes[remap.outcome],
    requestedBy: remap.requestedBy,
    phaseAt: enteredPhases(remap).map(([phase, atMs]) => ({ phase: phases[phase], atMs: BigInt(atMs) })),
    policy: policyToProto(remap.policy),
    channel: remap.channel && channelToProto(remap.channel),
    flows: {
      atSwitch: BigInt(flows.atSwitch),
      remaining: BigInt(flows.remaining),
      closed: BigInt(flows.closed),
      ended: flows.ended && endCountsToProto(flows.ended),
      interrupted: BigInt(flows.interrupted ?? 0),
      superseded: BigInt(flows.superseded),
      cut: BigInt(flows.cut),
      lost: BigInt(flows.lost),
      newAtTarget: BigInt(flows.newAtTarget),
    },
    followed: { ...remap.followed },
    switchMs: remap.switchMs,
    longestSilenceMs: remap.longestSilenceMs,
    waitingFor: remap.waitingFor.map(({ node, sinceMs, what, cause }) => ({
      node,
      sinceMs: BigInt(sinceMs),
      what,
      cause: cause ?? "",
    })),
    error: remap.error && errorToProto(remap.error),
    offline: remap.offline && { ...remap.offline, outcome: hookOutcomeNumbers[remap.offline.outcome] },
    remarks: [...(remap.remarks ?? [])],
    stall: remap.stall,
    warnings: [...(remap.warnings ?? [])],
    companions: [...(remap.companions ?? [])],
    failover: remap.failover ?? "",
    takenOverAtMs: remap.takenOverAtMs === undefined ? undefined : BigInt(remap.takenOverAtMs),
    returned: remap.returned ?? "",
    flowsUnknown: remap.flowsUnknown ?? false,
    clients: remap.clients && remapClientsToProto(remap.clients),
    ...drainToProto(remap),
  };
}

export function remapFromProto(message: RemapMessage): Result<Remap, string> {
  return decode(() => readRemap(message));
}

/** Throws a FieldFault. */
export function readRemap(message: RemapMessage): Remap {
  const outcome = readOptionalEnum("outcome", outcomes, message.outcome);
  return {
    id: readId("id", message.id),
    address: readAddress("address", message.address),
    source: readName("source", message.source),
    sourcePrivate: readAddress("source_private", message.sourcePrivate),
    target: readName("target", message.target),
    targetPrivate: readAddress("target_private", message.targetPrivate),
    generation: message.generation,
    phase: readEnum("phase", phases, message.phase),
    ...(outcome !== undefined && { outcome }),
    requestedBy: readText("requested_by", message.requestedBy),
    phaseAtMs: Object.fromEntries(
      readList("phase_at", message.phaseAt, remapPhases.length, ({ phase, atMs }, field) => [
        readEnum(`${field}.phase`, phases, phase),
        readCount(`${field}.at_ms`, atMs),
      ]),
    ),
    policy: readPolicy(readPresent("policy", message.policy)),
    ...(message.channel && { channel: readChannel("channel", message.channel) }),
    flows: readFlows(readPresent("flows", message.flows)),
    followed: { packets: message.followed?.packets ?? 0n, bytes: message.followed?.bytes ?? 0n },
    ...(message.switchMs !== undefined && { switchMs: readDecimal("switch_ms", message.switchMs) }),
    ...(message.longestSilenceMs !== undefined && {
      longestSilenceMs: readDecimal("longest_silence_ms", message.longestSilenceMs),
    }),
    waitingFor: readList("waiting_for", message.waitingFor, waitingForMax, readWait),
    ...(message.error && { error: readError("error", message.error) }),
    ...(message.offline && { offline: readOffline("offline", message.offline) }),
    ...(message.remarks.length > 0 && { remarks: readRemarks(message.remarks) }),
    ...(message.warnings.length > 0 && { warnings: readRemarks(message.warnings) }),
    ...(message.companions.length > 0 && {
      companions: readList("companions", message.companions, remapsPerPageMax, (id, field) => readId(field, id)),
    }),
    ...(message.failover !== "" && { failover: readText("failover", message.failover) }),
    ...(message.returned !== "" && { returned: readText("returned", message.returned) }),
    ...(message.takenOverAtMs !== undefined && { takenOverAtMs: readCount("taken_over_at_ms", message.takenOverAtMs) }),
    ...(message.flowsUnknown && { flowsUnknown: true }),
    ...(message.clients && { clients: readRemapClients(message.clients) }),
    ...readDrainFields(message),
    ...(message.stall && {
      stall: {
        place: readText("stall.place", message.stall.place),
        message: readText("stall.message", message.stall.message),
      },
    }),
  };
}

export function previewToProto(preview: RemapPreview): RemapPreviewMessage {
  return {
    address: preview.address,
    source: preview.source,
    target: preview.target,
    targetPrivate: preview.targetPrivate ?? "",
    policy: policyToProto(preview.policy),
    channel: preview.channel && channelToProto(preview.channel),
    flows: BigInt(preview.flows),
    flowsUnknown: preview.flowsUnknown ?? false,
    medianAgeMs: preview.medianAgeMs === undefined ? undefined : BigInt(preview.medianAgeMs),
    oldestAgeMs: preview.oldestAgeMs === undefined ? undefined : BigInt(preview.oldestAgeMs),
    refusals: preview.refusals.map(errorToProto),
    mtu: preview.mtu && { ...preview.mtu },
    remarks: [...(preview.remarks ?? [])],
    untrackedPorts: [...(preview.untrackedPorts ?? [])],
    warnings: [...(preview.warnings ?? [])],
    companions: [...(preview.companions ?? [])],
  };
}

export function previewFromProto(message: RemapPreviewMessage): Result<RemapPreview, string> {
  return decode(() => ({
    address: readAddress("address", message.address),
    source: readText("source", message.source),
    target: readText("target", message.target),
    ...(message.targetPrivate !== "" && { targetPrivate: readAddress("target_private", message.targetPrivate) }),
    policy: readPolicy(readPresent("policy", message.policy)),
    ...(message.channel && { channel: readChannel("channel", message.channel) }),
    flows: readCount("flows", message.flows),
    ...(message.flowsUnknown && { flowsUnknown: true }),
    ...(message.medianAgeMs !== undefined && { medianAgeMs: readCount("median_age_ms", message.medianAgeMs) }),
    ...(message.oldestAgeMs !== undefined && { oldestAgeMs: readCount("oldest_age_ms", message.oldestAgeMs) }),
    refusals: readList("refusals", message.refusals, refusalsMax, (error, field) => readError(field, error)),
    ...(message.untrackedPorts.length > 0 && { untrackedPorts: readPorts("untracked_ports", message.untrackedPorts) }),
    ...(message.mtu && { mtu: readVerdict(message.mtu) }),
    ...(message.warnings.length > 0 && { warnings: readRemarks(message.warnings) }),
    ...(message.companions.length > 0 && {
      companions: readList("companions", message.companions, remapsPerPageMax, (text, at) => readAddress(at, text)),
    }),
    ...(message.remarks.length > 0 && { remarks: readRemarks(message.remarks) }),
  }));
}

function enteredPhases(remap: Remap): [RemapPhase, number][] {
  const entries = remapPhases.flatMap((phase): [RemapPhase, number][] => {
    const atMs = remap.phaseAtMs[phase];
    return atMs === undefined ? [] : [[phase, atMs]];
  });
  return entries.sort(([, a], [, b]) => a - b);
}

function channelToProto(channel: RemapChannel): RemapChannelMessage {
  return { ...channel, kind: channelKinds[channel.kind], reason: channel.reason ?? "" };
}

export function errorToProto({ code, message, cause }: DetailedError): RemapErrorMessage {
  return { code: errorCodeNumbers[code], message, cause: cause ?? "" };
}

function readWait(message: WaitingForMessage, field: string): WaitingFor {
  const what = readText(`${field}.what`, message.what);
  const cause = receivedCause("wait", what, message.cause);
  return {
    node: readText(`${field}.node`, message.node),
    sinceMs: readCount(`${field}.since_ms`, message.sinceMs),
    what,
    ...(cause && { cause }),
  };
}

function readChannel(field: string, message: RemapChannelMessage): RemapChannel {
  return {
    kind: readEnum(`${field}.kind`, channelKinds, message.kind),
    mtu: readMtu(`${field}.mtu`, message.mtu),
    provenMtu: message.provenMtu === 0 ? 0 : readMtu(`${field}.proven_mtu`, message.provenMtu),
    ...(message.reason !== "" && { reason: readText(`${field}.reason`, message.reason) }),
    ...(message.fastPathObstacle !== undefined && {
      fastPathObstacle: readText(`${field}.fast_path_obstacle`, message.fastPathObstacle),
    }),
  };
}

export function readError(field: string, { code, message, cause }: RemapErrorMessage): DetailedError {
  return {
    ...(cause !== "" && { cause: knownCause(cause) }),
    code: readEnum(`${field}.code`, errorCodeNumbers, code),
    message: readText(`${field}.message`, message),
  };
}

function readVerdict({ needed, carried, fits }: NonNullable<RemapPreviewMessage["mtu"]>): MtuVerdict {
  return {
    needed: readInteger("mtu.needed", needed, 0, packetBytesMax),
    carried: readInteger("mtu.carried", carried, 0, packetBytesMax),
    fits,
  };
}

function readOffline(field: string, { outcome, message }: NonNullable<RemapMessage["offline"]>): OfflineReport {
  return {
    outcome: readEnum(`${field}.outcome`, hookOutcomeNumbers, outcome),
    message: readText(`${field}.message`, message),
  };
}

export function readRemarks(remarks: readonly string[]): readonly string[] {
  return readList("remarks", remarks, remarksMax, (text, field) => readText(field, text));
}

export function endCountsToProto(counts: EndCounts): EndCountsMessage {
  return {
    closedByClient: BigInt(counts.closedByClient),
    closedByServer: BigInt(counts.closedByServer),
    resetByClient: BigInt(counts.resetByClient),
    resetByServer: BigInt(counts.resetByServer),
  };
}

export function readEndCounts(field: string, message: EndCountsMessage): EndCounts {
  return {
    closedByClient: readCount(`${field}.closed_by_client`, message.closedByClient),
    closedByServer: readCount(`${field}.closed_by_server`, message.closedByServer),
    resetByClient: readCount(`${field}.reset_by_client`, message.resetByClient),
    resetByServer: readCount(`${field}.reset_by_server`, message.resetByServer),
  };
}

function readFlows(message: NonNullable<RemapMessage["flows"]>): RemapFlows {
  return {
    atSwitch: readCount("flows.at_switch", message.atSwitch),
    remaining: readCount("flows.remaining", message.remaining),
    closed: readCount("flows.closed", message.closed),
    ...(message.ended && { ended: readEndCounts("flows.ended", message.ended) }),
    ...(message.interrupted > 0n && { interrupted: readCount("flows.interrupted", message.interrupted) }),
    superseded: readCount("flows.superseded", message.superseded),
    cut: readCount("flows.cut", message.cut),
    lost: readCount("flows.lost", message.lost),
    newAtTarget: readCount("flows.new_at_target", message.newAtTarget),
  };
}

/** A request without a key gets a random one, so that it counts as the repetition of no other. */
export function readIdempotencyKey(text: string): string {
  return text === "" ? randomUUID() : readId("idempotency_key", text);
}
