import { expect, test } from "vitest";
import {
  dueMoves,
  type EvacuationRecord,
  idleMaxMs,
  type ProgressFacts,
  reasonNotToResume,
} from "../../../../src/core/evacuation/progress.ts";

const quick = { preparing: 0, arming: 3_900, switching: 7_800, draining: 60_000 };

test.each([
  { draining: 249, slow: 249, phase: "arming", pauses: false },
  { draining: 250, slow: 4, phase: "arming", pauses: false },
  { draining: 900, slow: 0, phase: "arming", pauses: false },
  { draining: 250, slow: 5, phase: "arming", pauses: true },
  { draining: 250, slow: 5, phase: "switching", pauses: true },
] as const)("$draining remaps drain, and the newest $slow began $phase late: pauses $pauses (V11)", (row) => {
  const started = Array.from({ length: row.draining }, (_, index) => ({ state: "draining", remap: `${index}` }));
  const moves = [...started, { state: "waiting" }];
  const record = { id: "e1", phase: "moving", parallel: 10, storedAtMs: 0, moves } as unknown as EvacuationRecord;
  const late = { ...quick, [row.phase]: quick[row.phase] + 200 };
  const remap = (id: string) => ({ phaseAtMs: Number(id) < row.draining - row.slow ? quick : late });
  const facts = { remap } as unknown as ProgressFacts;
  expect(dueMoves(record, facts)).toHaveLength(row.pauses ? 0 : 1);
  expect(reasonNotToResume(record, [], idleMaxMs + 1, facts) === undefined).toBe(row.pauses);
});
