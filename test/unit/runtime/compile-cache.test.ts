import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";

/** The number of files in the cache of a process that runs the code, and is killed. */
function cachedAfter(code: string): number {
  const directory = mkdtempSync(join(tmpdir(), "baton-cache-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const source = JSON.stringify(import.meta.resolve("../../../src/runtime/compile-cache.ts"));
  // `process.kill` would save the cache before the signal.
  const kill = 'process.getBuiltinModule("node:child_process").execSync("kill -KILL $PPID")';
  const program = `import { saveCompiledCode } from ${source}; ${code}; ${kill};`;
  const { signal } = spawnSync(process.execPath, ["--input-type=module", "--eval", program], {
    env: { NODE_COMPILE_CACHE: directory },
  });
  expect(signal).toBe("SIGKILL");
  return readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile()).length;
}

it("a process that is killed has saved its compiled code if it has asked for that", () => {
  expect(cachedAfter("saveCompiledCode()")).toBeGreaterThan(cachedAfter(""));
});
