/** The phases of a remap as steps, with the time that each took. */

import type { JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { type RemapPhase, remapPhases } from "../../../../src/core/api/remap.ts";
import { endWord } from "../../../../src/core/api/report.ts";
import { isEnded } from "../../model/curve.ts";
import type { RemapRow } from "../../model/tables.ts";
import { verdictOf } from "../../model/verdict.ts";
import { useCluster } from "../cluster.ts";
import { roughly } from "../parts/time.tsx";

export function Phases({ remap }: { readonly remap: RemapRow }): JSX.Element {
  const { nowMs } = useCluster();
  const { phaseAtMs } = remap;
  const isAborted = remap.phase.startsWith("abort");
  const phases = remapPhases.filter(
    (phase) => phase in phaseAtMs || !(isAborted || isEnded(remap) || phase.startsWith("abort")),
  );
  return (
    <ol class="steps" aria-label="Phases">
      {phases.map((phase, index) => {
        const [atMs, untilMs] = [phaseAtMs[phase], phaseAtMs[phases[index + 1] ?? phase]];
        const isNow = phase === remap.phase;
        const took = isNow
          ? !isEnded(remap) && roughly(nowMs - (atMs ?? nowMs))
          : atMs && untilMs && formatDuration(untilMs - atMs);
        return (
          <li key={phase} class={lookOf(phase, remap)} aria-current={isNow ? "step" : undefined}>
            {(isNow && endWord(remap)?.replace("-", " ")) || phase} <span class="dim">{took}</span>
          </li>
        );
      })}
    </ol>
  );
}

function lookOf(phase: RemapPhase, remap: RemapRow): string {
  if (phase.startsWith("abort")) return "bad";
  if (phase === remap.phase) return isEnded(remap) ? verdictOf(remap)[0] : "warn";
  return phase in remap.phaseAtMs ? "good" : "";
}
