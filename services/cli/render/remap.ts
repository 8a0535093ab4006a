/** Renders remaps as a table, in detail and as a preview. The live view is in live.ts. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import type { BatonError, DetailedError } from "../../../src/core/api/error.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { timeText } from "../../../src/core/api/json.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import { policyToJson } from "../../../src/core/api/policy.ts";
import type { RemapPreview } from "../../../src/core/api/remap.ts";
import {
  type MtuVerdict,
  type Remap,
  type RemapChannel,
  type RemapPhase,
  remapPhases,
} from "../../../src/core/api/remap.ts";
import { channelToJson } from "../../../src/core/api/remap-json.ts";
import { endedParts, firstClientText, phaseText, startMsOf, switchMsOf } from "../../../src/core/api/report.ts";
import { udpText } from "../../../src/core/api/udp-policy.ts";
import { counted, formatBytes, formatCount } from "../../../src/core/api/units.ts";
import { busyRows, steeringRows } from "./drain.ts";
import { planSentences } from "./remap-plan.ts";
import { table } from "./table.ts";
import { type Line, type Paint, type Piece, paint, type Span } from "./text.ts";

const labelWidth = 13;
/** Nodes that are listed by name. The others are only counted, so that a live view fits a terminal. */
const waitingShownMax = 5;

const phasePaint: Record<RemapPhase, Paint> = {
  preparing: "cyan",
  arming: "cyan",
  switching: "yellow",
  draining: "yellow",
  finalizing: "cyan",
  completed: "green",
  aborting: "red",
  aborted: "red",
};

export function phasePiece(remap: Remap): Piece {
  const { phase, outcome } = remap;
  const lost = outcome === "source-lost" || outcome === "target-lost";
  return paint(phaseText(remap), lost || remap.returned !== undefined ? "red" : phasePaint[phase]);
}

/**
 * Returns the phases in the order in which the remap entered them, with their durations. The last one lasts until
 * `nowMs`.
 */
export function phaseDurations(remap: Remap, nowMs: number): { phase: RemapPhase; ms: number }[] {
  const entered = remapPhases.flatMap((phase) => {
    const atMs = remap.phaseAtMs[phase];
    return atMs === undefined ? [] : [{ phase, atMs }];
  });
  entered.sort((a, b) => a.atMs - b.atMs);
  return entered.map(({ phase, atMs }, index) => ({
    phase,
    ms: Math.max(0, (entered[index + 1]?.atMs ?? nowMs) - atMs),
  }));
}

export function remapTable(remaps: readonly Remap[], nowMs: number): Line[] {
  if (remaps.length === 0) return [["No remaps. Start one: baton remap ADDRESS --to INSTANCE"]];
  const rows = remaps.map((remap) => [
    remap.id,
    movedText(remap),
    `${remap.source} → ${remap.target}`,
    phasePiece(remap),
    remainingText(remap),
    startedText(remap, nowMs),
  ]);
  return table(["ID", "ADDRESS", "MOVE", "PHASE", "OPEN", "STARTED"], rows, ["OPEN"]);
}

/** The source counts its connections at the switch. */
function remainingText({ flows, flowsUnknown, phaseAtMs }: Remap): string {
  if (flowsUnknown) return "unknown";
  if (phaseAtMs.draining === undefined && flows.atSwitch === 0) return "-";
  return `${formatCount(flows.remaining)}/${formatCount(flows.atSwitch)}`;
}

/** The address, with the ports if only they move. */
export function movedText({ address, policy }: Pick<Remap, "address" | "policy">): string {
  return policy.ports === undefined ? address : `${address} ${policy.ports.join(",")}`;
}

function startedText(remap: Remap, nowMs: number): string {
  const atMs = startMsOf(remap);
  if (atMs === undefined) return "";
  return `${formatDuration(Math.max(0, nowMs - atMs))} ago${remap.failover === undefined ? "" : ", as a failover"}`;
}

/** All details of one remap. */
export function remapDetails(remap: Remap, nowMs: number): Line[] {
  const times = phaseDurations(remap, nowMs)
    .filter(({ phase }) => phase !== "completed" && phase !== "aborted")
    .map(({ phase, ms }) => `${phase} ${formatDuration(ms)}`);
  return [
    remapTitle(remap),
    labelled("private", `${remap.sourcePrivate} → ${remap.targetPrivate}`),
    labelled("phase", phasePiece(remap)),
    labelled("times", times.join(", ")),
    labelled("requested by", remap.requestedBy),
    ...(remap.failover === undefined ? [] : [labelled("failover", remap.failover)]),
    ...(remap.takenOverAtMs === undefined ? [] : [labelled("taken over", timeText(remap.takenOverAtMs))]),
    ...(remap.companions === undefined ? [] : [labelled("group", `with remap ${remap.companions.join(", ")}`)]),
    labelled("policy", policyText(remap.policy)),
    ...remapFigures(remap),
    ...drainLines(remap, nowMs),
    ...offlineLine(remap),
    ...remarkLines(remap.remarks),
    ...remapHindrances(remap, nowMs),
  ];
}

function offlineLine({ source, offline }: Remap): Line[] {
  if (offline === undefined) return [];
  const outcome = paint(offline.outcome, offline.outcome === "done" ? "green" : "red");
  return [labelled("offline", [`${source}: `, outcome, `, ${offline.message}`])];
}

export function drainLines(remap: Remap, nowMs: number): Line[] {
  const rows = [...steeringRows(remap), ...busyRows(remap, nowMs)];
  return [...rows.map((row) => labelled(...row)), ...warningLines(remap.warnings)];
}

export function refusalLines(refusals: readonly BatonError[]): Line[] {
  return refusals.map(({ code, message }) => labelled("refused", [paint(code, "red"), `: ${message}`]));
}

export function warningLines(warnings: readonly string[] = []): Line[] {
  return warnings.map((warning) => labelled("warning", paint(warning, "red")));
}

function remarkLines(remarks: readonly string[] | undefined): Line[] {
  return (remarks ?? []).map((remark) => labelled("note", paint(remark, "yellow")));
}

export function remapTitle(remap: Remap): Line {
  return [
    paint(movedText(remap), "bold"),
    `  ${remap.source} → ${remap.target}  `,
    paint(`remap ${remap.id}, generation ${remap.generation}`, "dim"),
  ];
}

/** Counters and measurements. Values that are not available are left out. */
export function remapFigures(remap: Remap, bytesPerSecond?: number): Line[] {
  const { flows, followed, channel } = remap;
  const lines: Line[] = [];
  if (remap.returned !== undefined) lines.push(labelled("returned", `to ${remap.source}, because ${remap.returned}`));
  if (flows.atSwitch > 0 || remap.flowsUnknown || remap.phase === "completed")
    lines.push(labelled("connections", flowsText(remap)));
  if (followed.packets > 0n) {
    const rate = bytesPerSecond === undefined ? "" : `, ${formatBytes(Math.round(bytesPerSecond))}/s`;
    lines.push(labelled("followed", `${formatBytes(followed.bytes)} in ${counted(followed.packets, "packet")}${rate}`));
  }
  if (flows.newAtTarget > 0) lines.push(labelled(`new at ${remap.target}`, counted(flows.newAtTarget, "connection")));
  lines.push(...clientLines(remap));
  const switchMs = switchMsOf(remap);
  const measured = [
    ...(switchMs === undefined ? [] : [`switch ${formatDuration(switchMs)}`]),
    ...(remap.longestSilenceMs === undefined ? [] : [`longest silence ${formatDuration(remap.longestSilenceMs)}`]),
  ];
  if (measured.length > 0) lines.push(labelled("measured", measured.join(", ")));
  if (channel !== undefined) {
    const proof = channel.provenMtu > 0 ? `tested with ${channel.provenMtu} bytes` : "not tested yet";
    lines.push(labelled("channel", `${channelText(channel)}, ${proof}`));
    if (channel.fastPathObstacle === "")
      lines.push(labelled("fast path", `used by ${remap.policy.steer ? "the relay" : remap.target}`));
    else if (channel.fastPathObstacle !== undefined)
      lines.push(labelled("fast path", `not used: ${channel.fastPathObstacle}`));
  }
  return lines;
}

function clientLines(remap: Remap): Line[] {
  const { unserved } = remap.clients ?? {};
  const first = firstClientText(remap);
  return [
    ...(first === undefined ? [] : [labelled("first client", first)]),
    ...(unserved ? [labelled("not served", paint(`clients at ${unserved.join(", ")}`, "red"))] : []),
  ];
}

function channelText({ kind, reason, mtu }: RemapChannel): string {
  return `${kind}${reason === undefined ? "" : ` (${reason})`}, packets of up to ${mtu} bytes`;
}

function flowsText({ flows, flowsUnknown, source, returned }: Remap): string {
  if (flowsUnknown) return `unknown, because ${source} has not reported them`;
  const parts: [number, string][] = [
    [flows.remaining, returned === undefined ? "still open" : `stayed at ${source}`],
    ...endedParts(flows),
    [flows.superseded, "superseded"],
    [flows.cut, "cut"],
    [flows.lost, "lost"],
  ];
  const shown = parts.filter(([count]) => count > 0).map(([count, what]) => `${formatCount(count)} ${what}`);
  return [`${formatCount(flows.atSwitch)} at the switch`, ...shown].join(", ");
}

/** What the remap waits for, and the error that hinders or ended it. */
export function remapHindrances(remap: Remap, nowMs: number): Line[] {
  const shown = remap.waitingFor.slice(0, waitingShownMax);
  const waiting = shown.map(({ node, sinceMs, what }) =>
    labelled("waiting for", [paint(node, "yellow"), `, ${formatDuration(Math.max(0, nowMs - sinceMs))}: ${what}`]),
  );
  const hidden = remap.waitingFor.length - shown.length;
  if (hidden > 0) waiting.push(labelled("", `and ${formatCount(hidden)} more`));
  // A line of its own, because a terminal cuts off the end of the wait that has the same text.
  if (remap.stall !== undefined) waiting.unshift(labelled("stalled", paint(remap.stall.message, "red")));
  if (remap.error === undefined) return waiting;
  return [...waiting, labelled("error", [paint(remap.error.code, "red"), `: ${remap.error.message}`])];
}

function policyText(policy: RemapPolicy): string {
  const deadline =
    policy.deadlineMs === undefined
      ? "no deadline"
      : `deadline ${formatDuration(policy.deadlineMs)}, then ${policy.onDeadline}`;
  return [
    deadline,
    `linger ${formatDuration(policy.lingerMs)}`,
    `unknown ${policy.unknown}`,
    `return ${policy.returnPath}`,
    `channel ${policy.channel}`,
    ...(policy.steer === undefined ? [] : [`steer ${policy.steer}`]),
    ...(policy.follow ? [] : ["no follow"]),
    ...(policy.udp === undefined ? [] : [`UDP ${udpText(policy.udp)}, idle ${formatDuration(policy.udp.idleMs)}`]),
    ...(policy.clientAffinityMs === undefined
      ? []
      : [`affinity client, grace ${formatDuration(policy.clientAffinityMs)}`]),
    ...(policy.checks ?? []).map((check) => `check ${check}`),
    ...(policy.onFailure === undefined ? [] : [`on failure ${policy.onFailure}`]),
    ...(policy.sharePercent === undefined ? [] : [`share ${policy.sharePercent}%`]),
    ...(policy.rampMs === undefined ? [] : [`ramp ${formatDuration(policy.rampMs)}`]),
    ...(policy.cutOverMs === undefined ? [] : [`cut over ${formatDuration(policy.cutOverMs)}`]),
    ...(policy.closeIdleMs === undefined ? [] : [`close idle ${formatDuration(policy.closeIdleMs)}`]),
    ...(policy.offlineSource ? ["source is taken offline"] : []),
  ].join(", ");
}

export function labelled(label: string, content: Span | readonly Span[]): Line {
  const spans = typeof content === "string" || "text" in content ? [content] : content;
  return [paint(`${label.padEnd(labelWidth)} `, "dim"), ...spans];
}

export function previewJson(preview: RemapPreview): Json {
  const { channel } = preview;
  return {
    address: preview.address,
    source: preview.source,
    target: preview.target,
    ...(preview.targetPrivate !== undefined && { targetPrivate: preview.targetPrivate }),
    policy: policyToJson(preview.policy),
    ...(channel && { channel: channelToJson(channel) }),
    flows: preview.flows,
    ...(preview.flowsUnknown && { flowsUnknown: true }),
    ...(preview.untrackedPorts !== undefined && { untrackedPorts: preview.untrackedPorts }),
    ...(preview.medianAgeMs !== undefined && { medianAgeMs: preview.medianAgeMs }),
    ...(preview.oldestAgeMs !== undefined && { oldestAgeMs: preview.oldestAgeMs }),
    ...(preview.mtu && { mtu: { needed: preview.mtu.needed, carried: preview.mtu.carried, fits: preview.mtu.fits } }),
    refusals: preview.refusals.map(errorJson),
    ...(preview.remarks !== undefined && { remarks: preview.remarks }),
    ...(preview.warnings !== undefined && { warnings: preview.warnings }),
    ...(preview.companions !== undefined && { companions: preview.companions }),
  };
}

export function previewDetails(preview: RemapPreview): Line[] {
  const ages = [
    ...(preview.medianAgeMs === undefined ? [] : [`median age ${formatDuration(preview.medianAgeMs)}`]),
    ...(preview.oldestAgeMs === undefined ? [] : [`oldest ${formatDuration(preview.oldestAgeMs)}`]),
  ];
  const { channel, mtu } = preview;
  const ofChecks = preview.policy.checks === undefined ? "" : "; its checks run only then";
  return [
    [paint(movedText(preview), "bold"), `  ${preview.source} → ${preview.target}`],
    ...((preview.targetPrivate ?? preview.address) === preview.address
      ? []
      : [labelled("private", `${preview.target} gets the packets at ${preview.targetPrivate}`)]),
    labelled("connections", [openText(preview), ...ages].join(", ")),
    ...planSentences(preview).map((sentence, index) => labelled(index === 0 ? "plan" : "", sentence)),
    ...(channel === undefined || !preview.policy.follow ? [] : [labelled("channel", forwardingText(preview, channel))]),
    ...(mtu === undefined ? [] : [labelled("packet size", mtuText(mtu))]),
    ...(preview.companions === undefined ? [] : [labelled("group", `${preview.companions.join(", ")} would move too`)]),
    ...remarkLines(preview.remarks),
    ...warningLines(preview.warnings),
    ...refusalLines(preview.refusals),
    ...(preview.refusals.length === 0 ? [labelled("result", [paint("the remap can start", "green"), ofChecks])] : []),
  ];
}

function forwardingText({ source, target }: RemapPreview, { kind, reason }: RemapChannel): string {
  const way = kind === "direct" ? "directly" : `through a tunnel of the kind ${kind}`;
  return `${target} forwards old connections to ${source} ${way}${reason === undefined ? "" : ` (${reason})`}`;
}

function openText({ flows, flowsUnknown, untrackedPorts }: RemapPreview): string {
  if (flowsUnknown)
    return `unknown, because the trackers' count is not complete${flows > 0 ? `; at least ${formatCount(flows)}` : ""}`;
  if (untrackedPorts === undefined) return `${formatCount(flows)} open now`;
  const unknown = `an unknown number at ${untrackedPorts.join(", ")}`;
  return flows === 0 ? unknown : `${unknown}; ${formatCount(flows)} others open now`;
}

function mtuText({ needed, carried, fits }: MtuVerdict): Span {
  const text = `connections send packets of up to ${needed} bytes, and the channel carries up to ${carried}`;
  return fits ? text : paint(`${text}, which is too small`, "red");
}

export function errorJson({ code, message, cause }: DetailedError): Json {
  return { code, message, ...(cause && { cause }) };
}
