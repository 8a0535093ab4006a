/** Renders evacuations, their plans and their progress. */

import type { PlanFindings } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import { type Evacuation, type EvacuationPlan, moveStates, movesIn } from "../../../src/core/api/evacuation.ts";
import type { JsonObject } from "../../../src/core/api/json.ts";
import { timeText } from "../../../src/core/api/json.ts";
import { withOptionNames } from "../../../src/core/api/option-names.ts";
import type { Remap, RemapPhase } from "../../../src/core/api/remap.ts";
import { endNote } from "../../../src/core/api/report.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { finishSentences, moveSentence } from "../../../src/core/maintenance/drain-story.ts";
import { namedMax, shortList } from "../../../src/core/maintenance/many-addresses.ts";
import type { Progress } from "../evacuation/follow.ts";
import { errorJson, labelled, phasePiece, refusalLines, warningLines } from "./remap.ts";
import { table } from "./table.ts";
import { type Line, paint } from "./text.ts";

export function planJson(
  { source, moves, underWay, emptied }: EvacuationPlan,
  { warnings, refusals }: PlanFindings,
): JsonObject {
  return {
    source,
    moves: moves.map(({ address, target }) => ({ address, target })),
    underWay: underWay.map(({ id, address, target, phase }) => ({ id, address, target, phase })),
    emptied: [...emptied],
    ...(warnings.length > 0 && { warnings }),
    ...(refusals.length > 0 && { refusals: refusals.map(errorJson) }),
  };
}

export function planLines(
  { source, moves, underWay, emptied, undo }: EvacuationPlan,
  findings: PlanFindings,
  shards?: string,
): Line[] {
  const byTarget = new Map<string, string[]>();
  for (const { address, target } of moves) byTarget.set(target, [...(byTarget.get(target) ?? []), address]);
  return [
    [
      paint(source, "bold"),
      `  ${formatCount(moves.length)} ${moves.length === 1 ? "address" : "addresses"} to ${undo ? "bring back" : "move"}`,
    ],
    ...[...byTarget].map(([target, addresses]) => labelled(`to ${target}`, shortList(addresses))),
    ...(underWay.length === 0 ? [] : [labelled("under way", shortList(underWay.map(({ address }) => address)))]),
    ...(emptied.length === 0 || moves.length === 0
      ? []
      : [
          labelled(
            "emptied",
            `${shortList(emptied)}: used only if no other instance has room and servers, or with --to`,
          ),
        ]),
    ...(shards === undefined ? [] : [labelled("shards", shards)]),
    ...warningLines(findings.warnings),
    ...refusalLines(findings.refusals),
  ];
}

/** The plan of a drain or a resume. */
export function moveSentences(
  { source, moves, underWay, undo }: EvacuationPlan,
  connections?: PlanFindings["connections"],
): string[] {
  const sentences = Array.from(
    Map.groupBy(moves, ({ target }) => target),
    ([target, own]) => {
      const addresses = own.map(({ address }) => address);
      const open = addresses.reduce((sum, address) => sum + (connections?.get(address) ?? Number.NaN), 0);
      return [moveSentence(addresses, target, undo), ...finishSentences(open, source)].join(" ");
    },
  );
  const earlier = shortList(underWay.map(({ address }) => address));
  if (earlier !== "") sentences.push(`${source} still serves connections from before the last move of ${earlier}.`);
  return sentences.length > 0
    ? sentences
    : [`${source} has no address of the cluster to ${undo ? "get back" : "move"}.`];
}

/** Empty unless the remap drains. */
export function connectionsLeftText({ phase, flows, flowsUnknown }: Remap): string {
  return phase !== "draining" || flowsUnknown ? "" : `${counted(flows.remaining, "connection")} left`;
}

/** One view of all addresses. */
export function progressLines(source: string, all: readonly Progress[]): Line[] {
  const remaps = all.flatMap((one) => (one.kind === "moving" ? one.remap : []));
  const count = (holds: (phase: RemapPhase) => boolean): number =>
    remaps.filter(({ phase, returned }) => holds(phase) && returned === undefined).length;
  const failed = all.filter((one) => one.kind === "refused" || (one.kind === "moving" && isAborted(one.remap.phase)));
  const figures = [
    [all.filter(({ kind }) => kind === "waiting").length, "waiting"],
    [count((phase) => beforeDrain.has(phase)), "switching"],
    [count((phase) => phase === "draining" || phase === "finalizing"), "draining"],
    [count((phase) => phase === "completed") + all.filter(({ kind }) => kind === "gone").length, "completed"],
    [remaps.filter(({ returned }) => returned !== undefined).length, "returned"],
    [failed.length, "failed"],
  ] as const;
  const text = figures.filter(([number]) => number > 0).map(([number, what]) => `${formatCount(number)} ${what}`);
  const active = all.flatMap((one) => (one.kind === "moving" && beforeDrain.has(one.remap.phase) ? [one] : []));
  const draining = remaps.filter((remap) => connectionsLeftText(remap) !== "");
  return [
    [paint(source, "bold"), `  ${text.join(", ")} of ${formatCount(all.length)}`],
    ...active
      .slice(0, namedMax)
      .map(({ move, remap }) => labelled(move.address, [`→ ${move.target}  `, phasePiece(remap)])),
    ...draining
      .slice(0, namedMax)
      .map((remap) => labelled(remap.address, `→ ${remap.target}  ${connectionsLeftText(remap)}`)),
    ...failed.slice(0, namedMax).map((one) => labelled(one.move.address, paint(whyFailed(one), "red"))),
    ...remaps
      .filter((remap) => endNote(remap) !== "")
      .slice(0, namedMax)
      .map((remap) => labelled(remap.address, [phasePiece(remap), endNote(remap)])),
    ...warningLines([...new Set(remaps.flatMap(({ warnings = [] }) => warnings))].slice(0, namedMax)),
  ];
}

const beforeDrain: ReadonlySet<RemapPhase> = new Set(["preparing", "arming", "switching"]);

function isAborted(phase: RemapPhase): boolean {
  return phase === "aborting" || phase === "aborted";
}

function whyFailed(progress: Progress): string {
  if (progress.kind === "refused") return progress.message;
  const error = progress.kind === "moving" ? progress.remap.error : undefined;
  return error === undefined ? "aborted" : `${error.code}: ${error.message}`;
}

export function evacuationTable(evacuations: readonly Evacuation[]): Line[] {
  const rows = evacuations.map((one) => [
    one.id,
    one.undo ? `${one.source} (undo)` : one.source,
    one.inUse === undefined ? one.phase : `${one.phase} (in use)`,
    statesText(one),
    timeText(one.startedAtMs),
  ]);
  return table(["ID", "INSTANCE", "PHASE", "ADDRESSES", "STARTED"], rows);
}

export function evacuationDetails(evacuation: Evacuation): Line[] {
  const { id, source, phase, requestedBy, startedAtMs, stopReason, moves } = evacuation;
  const rows = moves.map(({ address, target, state, remap = "", error }) => [
    ...[address, target, state, remap],
    error === undefined ? "" : paint(`${error.code}: ${withOptionNames(error.message)}`, "red"),
  ]);
  return [
    [paint(`Evacuation ${id}`, "bold"), `  of ${source}${evacuation.undo ? ", undo" : ""}`],
    labelled("phase", stopReason === undefined ? phase : `${phase}: ${stopReason}`),
    labelled("requested", `${timeText(startedAtMs)} by ${requestedBy}`),
    labelled("addresses", statesText(evacuation)),
    ...(evacuation.inUse === undefined ? [] : [labelled("at its end", paint(evacuation.inUse, "red"))]),
    ...warningLines(evacuation.warnings),
    ...(rows.length === 0 ? [] : [[], ...table(["ADDRESS", "TARGET", "STATE", "REMAP", "ERROR"], rows)]),
  ];
}

function statesText(evacuation: Evacuation): string {
  const counts = moveStates.map((state) => [movesIn(state, evacuation).length, state] as const);
  return (
    counts.flatMap(([count, state]) => (count === 0 ? [] : [`${formatCount(count)} ${state}`])).join(", ") || "none"
  );
}
