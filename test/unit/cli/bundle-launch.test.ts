/** The cache of compiled code with which the packages start `baton remap`. */
import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";

const launcher = new URL("../../../services/cli/bundle/launch.ts", import.meta.url);
let directory: string;
const cacheFile = (): string => join(directory, "remap-bundle");

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-launch-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** Runs a script that prints `word`. V8 takes cached code for any text of the same length, so the output shows its origin. */
function run(word: "old" | "new", digest: string, { exitCode = 0, cache = directory } = {}): string {
  const [script, main] = [join(directory, "script.cjs"), join(directory, "main.mjs")];
  writeFileSync(script, `module.exports = { run([code]) { console.log("${word}"); process.exit(Number(code)); } };`);
  writeFileSync(main, `import { launch } from "${launcher}"; launch("${script}", "${digest}");`);
  const ran = spawnSync(process.execPath, [main, String(exitCode)], {
    env: { NODE_COMPILE_CACHE: cache },
    encoding: "utf8",
  });
  expect(ran).toMatchObject({ status: exitCode, stderr: "" });
  return ran.stdout.trim();
}

describe("the launcher of the bundle", () => {
  it("runs the cached code until the script has another digest", () => {
    expect([run("old", "one"), run("new", "one"), run("new", "two")]).toEqual(["old", "old", "new"]);
  });

  it("ignores a cache that others may change, or that is damaged", () => {
    run("old", "one");
    chmodSync(cacheFile(), 0o666);
    expect(run("new", "one")).toBe("new");
    writeFileSync(cacheFile(), "one and no code");
    expect(run("old", "one")).toBe("old");
  });

  it("writes no cache after a failure, and runs without a place for one", () => {
    run("old", "one", { exitCode: 2 });
    expect(existsSync(cacheFile())).toBe(false);
    expect(run("old", "one", { cache: join(directory, "script.cjs/below") })).toBe("old");
  });
});
