/** The Debian package installs a working cluster from drafted configurations, and leaves nothing behind when removed. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";

const run = promisify(execFile);
const minuteMs = 60_000;

it("the Debian package runs a cluster, and is removed cleanly", { timeout: 15 * minuteMs }, async () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-deb-"));
  try {
    await run("sh", [join(repositoryRoot, "packaging/deb/build"), directory], { timeout: 8 * minuteMs });
    const [file = ""] = readdirSync(directory);
    expect(file).toMatch(/^baton_[\d.]+_(?:amd64|arm64)\.deb$/);
    const overlay = join(directory, "overlay");
    mkdirSync(overlay);
    const script = join(repositoryRoot, "test/system/operations/deb.script.sh");
    const isolated = [
      "--mount",
      "--net",
      "--pid",
      "--fork",
      "--kill-child",
      "sh",
      script,
      overlay,
      join(directory, file),
    ];
    const { stdout } = await run("unshare", isolated, { timeout: 5 * minuteMs });
    expect(stdout.trimEnd().split("\n")).toEqual([
      expect.stringMatching(/^node .*"found":"v26\./),
      "console text/javascript; charset=utf-8",
      "wall-without-token 401",
      // The coordinator and the tracker by their gossip, the agent by its connection.
      "members 3",
      expect.stringMatching(/^tables [1-9]/),
      "tables-after-removal 0",
      "files-after-removal 0",
      "configuration-after-removal 4",
      "directories-after-purge 0",
    ]);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
