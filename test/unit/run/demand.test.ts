import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { Meter, type ProcessTimes, usedBetweenMs } from "../../run/demand/meter.ts";
import { readMeasurements, recordsText, saveMeasurement, withDemands } from "../../run/demand/records.ts";
import type { Job } from "../../run/schedule.ts";

describe("the meter", () => {
  const sample = (...rows: readonly [number, number, number, number][]): Map<number, ProcessTimes> =>
    new Map(rows.map(([pid, parent, ownMs, childrenMs]) => [pid, { parent, ownMs, childrenMs }]));
  const family = sample([10, 1, 100, 0], [11, 10, 200, 0], [12, 11, 300, 0]);

  it("counts an ended process once, whether its ancestor has waited for it or not", () => {
    expect(usedBetweenMs(sample(), family)).toBe(600);
    expect(usedBetweenMs(family, sample([10, 1, 110, 550]))).toBe(60);
    expect(usedBetweenMs(family, sample([10, 1, 110, 0]))).toBe(10);
  });

  it("counts a service whose parent has ended, and no process of another file", async () => {
    using meter = new Meter();
    using other = new Meter();
    const code = `const usedMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
      while (usedMs() < 300); console.log(process.pid + " " + usedMs()); setTimeout(() => {}, 180000)`;
    const shell = spawn("/bin/sh", ["-c", '"$0" -e "$1" &', process.execPath, code], { env: meter.environment });
    const [pid = NaN, usedMs = NaN] = String(await once(shell.stdout, "data"))
      .split(" ")
      .map(Number);
    onTestFinished(() => void process.kill(pid));
    expect(meter.read().processorMs / usedMs).toBeCloseTo(1, 0);
    expect(other.read().processorMs).toBe(0);
  });
});

describe("the records", () => {
  it("have each file's last run that passed, or else its last failure", async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), "baton-demands-"));
    const file = join(directory.path, "demands");
    const job = (name: string): Job => ({ part: { name }, path: "one.test.ts" });
    const runs = [
      ["a", 1, true],
      ["a", 2, true],
      ["a", 3, false],
      ["b", 4, false],
      ["b", 5, false],
    ] as const;
    for (const [name, processorMs, hasPassed] of runs)
      saveMeasurement(job(name), { processorMs, durationMs: 10 }, hasPassed, file);
    writeFileSync(file, recordsText(readMeasurements(file)));
    expect(withDemands(["a", "b", "c"].map(job), file).map(({ demand }) => demand?.processorMs)).toEqual([
      2,
      5,
      undefined,
    ]);
  });

  it("name a line that is no measurement", () => {
    expect(() => readMeasurements(import.meta.filename)).toThrow(/demand.test.ts: this line is no measurement: import/);
  });
});
