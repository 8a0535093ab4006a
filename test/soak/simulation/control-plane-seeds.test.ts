/**
 * The simulation of the control plane with many seeds, or with as many as BATON_SIMULATION_SEEDS says. Each part of the
 * seeds is shared among one process for each processor.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { reportOf } from "../../simulation/control-plane/command.ts";
import type { RunResult } from "../../simulation/control-plane/run.ts";
import { isFull } from "../extent.ts";

interface Range {
  readonly first: number;
  readonly last: number;
}

const seeds = Number(process.env["BATON_SIMULATION_SEEDS"] ?? (isFull ? 100_000 : 3_000));
const partSeeds = 10_000;
const partTimeoutMs = 7_200_000;
/** Further failures of a part are only named by their seeds. */
const reportsMax = 3;

function split({ first, last }: Range, size: number): readonly Range[] {
  return Array.from({ length: Math.ceil((last - first + 1) / size) }, (_, index) => ({
    first: first + index * size,
    last: Math.min(last, first + (index + 1) * size - 1),
  }));
}

async function failuresIn({ first, last }: Range, signal: AbortSignal): Promise<readonly RunResult[]> {
  const count = last - first + 1;
  const main = join(repositoryRoot, "test/simulation/main.ts");
  const args = [main, "control-plane", "--seed", String(first), "--seeds", String(count), "--keep-going", "--json"];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"], signal });
  const failures: RunResult[] = [];
  let ran = 0;
  createInterface({ input: child.stdout }).on("line", (line) => {
    const result = JSON.parse(line) as RunResult;
    ran++;
    if (result.violation !== undefined) failures.push(result);
  });
  await once(child, "close");
  expect(ran, `the simulation has ended at seed ${first + ran}`).toBe(count);
  return failures;
}

describe("the simulated control plane", () => {
  it.for(split({ first: 1, last: seeds }, partSeeds))(
    "keeps its invariants and comes to rest with seeds $first to $last",
    { timeout: partTimeoutMs },
    async (part, { onTestFinished }) => {
      const end = new AbortController();
      onTestFinished(() => end.abort());
      const shares = split(part, Math.ceil((part.last - part.first + 1) / availableParallelism()));
      const failures = (await Promise.all(shares.map((share) => failuresIn(share, end.signal)))).flat();
      const failed = failures.map(({ seed }) => seed);
      expect(
        failed,
        failures
          .slice(0, reportsMax)
          .map((result) => reportOf(result))
          .join("\n\n"),
      ).toEqual([]);
    },
  );
});
