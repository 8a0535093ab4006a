/**
 * The live view of a remap: a pure reducer over its updates, and a function that renders one frame. Phase times are
 * from the coordinator's clock. If that clock is ahead of this host's, elapsed times are 0 and not negative.
 */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import { type Remap, remapPhases } from "../../../src/core/api/remap.ts";
import { endNote } from "../../../src/core/api/report.ts";
import { formatCount } from "../../../src/core/api/units.ts";
import {
  drainLines,
  labelled,
  phaseDurations,
  phasePiece,
  remapFigures,
  remapHindrances,
  remapTitle,
} from "./remap.ts";
import { type Line, paint, type Span } from "./text.ts";

interface Sample {
  readonly atMs: number;
  readonly bytes: bigint;
}

export interface LiveView {
  readonly remap: Remap;
  /** Followed bytes over time, oldest first. All samples are within {@link rateWindowMs} of the newest. */
  readonly samples: readonly Sample[];
}

/** Period over which the throughput is averaged. */
const rateWindowMs = 5_000;
const samplesMax = 100;
const barWidth = 30;
const spinner = ["⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"] as const;
const spinnerStepMs = 100;
const usualPhases = remapPhases.filter((phase) => !phase.startsWith("abort"));

export function advanceView(view: LiveView | undefined, remap: Remap, nowMs: number): LiveView {
  const sample = { atMs: nowMs, bytes: remap.followed.bytes };
  const kept = (view?.samples ?? []).filter(({ atMs }) => nowMs - atMs <= rateWindowMs);
  return { remap, samples: [...kept, sample].slice(-samplesMax) };
}

export function liveFrame(view: LiveView, nowMs: number): Line[] {
  const { remap } = view;
  return [
    remapTitle(remap),
    phaseLine(remap, nowMs),
    ...progressLine(remap),
    ...remapFigures(remap, bytesPerSecond(view, nowMs)),
    ...drainLines(remap, nowMs),
    ...deadlineLine(remap, nowMs),
    ...remapHindrances(remap, nowMs),
  ];
}

/** One line per phase, for output that cannot be redrawn. */
export function phaseChangeLine(remap: Remap): Line {
  const { flows } = remap;
  const open = flows.atSwitch > 0 ? `, ${formatCount(flows.remaining)} of ${formatCount(flows.atSwitch)} open` : "";
  const trouble = remap.stall ?? remap.error;
  const cause = trouble === undefined ? "" : `: ${trouble.message}`;
  return [`${remap.address} ${remap.source} → ${remap.target}: `, phasePiece(remap), open, endNote(remap), cause];
}

function phaseLine(remap: Remap, nowMs: number): Line {
  const durations = phaseDurations(remap, nowMs);
  const done: Span[] = durations.flatMap(({ phase, ms }) => {
    if (phase !== remap.phase) return [paint("✓ ", "green"), `${phase} ${formatDuration(ms)}  `];
    if (hasEnded(remap))
      return [
        phase === "completed" && remap.returned === undefined ? paint("✓ ", "green") : paint("✗ ", "red"),
        phasePiece(remap),
      ];
    return [paint(`${spinnerAt(nowMs)} `, "yellow"), phasePiece(remap), ` ${formatDuration(ms)}  `];
  });
  if (hasEnded(remap) || remap.phase === "aborting") return done;
  const ahead = usualPhases.slice(usualPhases.indexOf(remap.phase) + 1);
  return [...done, paint(ahead.map((phase) => `· ${phase}`).join("  "), "dim")];
}

function spinnerAt(nowMs: number): string {
  return spinner[Math.floor(nowMs / spinnerStepMs) % spinner.length] ?? "";
}

function progressLine({ phase, flows }: Remap): Line[] {
  return phase === "draining" || phase === "finalizing" ? progressBar(flows) : [];
}

export function progressBar(flows: Pick<Remap["flows"], "atSwitch" | "remaining">): Line[] {
  if (flows.atSwitch === 0) return [];
  const ended = Math.min(1, Math.max(0, 1 - flows.remaining / flows.atSwitch));
  const filled = Math.floor(ended * barWidth);
  const bar: Span[] = [paint("█".repeat(filled), "green"), paint("░".repeat(barWidth - filled), "dim")];
  return [labelled("drained", [...bar, ` ${Math.floor(ended * 100)}%, ${formatCount(flows.remaining)} still open`])];
}

function bytesPerSecond({ remap, samples }: LiveView, nowMs: number): number | undefined {
  const [oldest] = samples;
  if (hasEnded(remap) || oldest === undefined || nowMs <= oldest.atMs) return undefined;
  return (Number(remap.followed.bytes - oldest.bytes) * 1_000) / (nowMs - oldest.atMs);
}

export function deadlineLine(remap: Remap, nowMs: number): Line[] {
  const { deadlineMs, onDeadline } = remap.policy;
  const startedMs = remap.phaseAtMs.draining;
  if (deadlineMs === undefined || startedMs === undefined || remap.phase !== "draining") return [];
  return timeLeftLine(startedMs + deadlineMs - nowMs, onDeadline);
}

export function timeLeftLine(leftMs: number, onDeadline: string): Line[] {
  if (leftMs > 0) return [labelled("deadline", `in ${formatDuration(leftMs)}, then ${onDeadline}`)];
  return [labelled("deadline", paint(`passed ${formatDuration(-leftMs)} ago (${onDeadline})`, "yellow"))];
}
