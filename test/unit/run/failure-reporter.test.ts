import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../check/files.ts";

/** The second test ends only when the file `seen` exists. */
const tests = `
import { existsSync } from "node:fs";
it("fails", () => { throw new Error("the reason"); });
it("lasts", { timeout: 120_000 }, () => vi.waitUntil(() => existsSync("seen"), 120_000));
`;

it("prints the reason and place of a failure, and the processor pressure, while later tests still run", async () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-reporter-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "some.test.mjs"), tests);
  const reporter = `--reporter=${join(repositoryRoot, "test/run/failure-reporter.ts")}`;
  const args = [join(repositoryRoot, "node_modules/vitest/vitest.mjs"), "run", "--globals", reporter];
  const vitest = spawn(process.execPath, args, { cwd: directory, stdio: ["ignore", "pipe", "inherit"] });
  let printed = "";
  vitest.stdout.on("data", (data) => {
    printed += data;
    if (printed.includes("the reason")) writeFileSync(join(directory, "seen"), "");
  });
  await once(vitest, "close");
  expect(printed.trim()).toMatch(
    /^FAILED \(processor pressure [\d?]+ % over 10 s, [\d?]+ % over 60 s\) some.test.mjs > fails\nthe reason\n +at .*some.test.mjs:\d+:\d+$/,
  );
});
