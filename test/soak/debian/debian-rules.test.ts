/**
 * baton's rules on Debian's own kernel, in QEMU. It needs the packages that `bin/setup soak` installs, and Debian's
 * package mirror.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { trialRulesets } from "../../../src/host/dataplane/diagnosis/trial-rulesets.ts";
import { defaultMarks } from "../../../src/host/dataplane/nft/mark.ts";
import { repositoryRoot } from "../../check/files.ts";

const run = promisify(execFile);
const minuteMs = 60_000;
const scripts = join(repositoryRoot, "test/soak/debian");
const golden = join(repositoryRoot, "test/unit/host/dataplane/golden");

/** Kernels before 6.5 refuse a rule that looks up a map as if it were a set. */
const refusedBefore65 = `add table inet t
add map inet t m { type ipv4_addr : ipv4_addr; }
add chain inet t c
add rule inet t c ip saddr @m accept
`;

describe("the kernel of this machine's Debian release", () => {
  test("accepts the rules of agents and gateways in every state", { timeout: 10 * minuteMs }, async () => {
    const directory = mkdtempSync(join(tmpdir(), "baton-rules-"));
    try {
      const trials = trialRulesets(defaultMarks).map(({ text }, index) => {
        const file = join(directory, `trial${index}.nft`);
        writeFileSync(file, text);
        return file;
      });
      const states = (await readdir(golden)).filter((name) => name.endsWith(".nft"));
      const files = [...states.map((name) => join(golden, name)), ...trials];
      const { stdout } = await run(join(scripts, "rules.sh"), files);
      expect(stdout.match(/^accepted /gm)).toHaveLength(files.length);
      // The trial must be able to fail.
      const refused = join(directory, "refused.nft");
      writeFileSync(refused, refusedBefore65);
      if (/^kernel (?:[45]|6\.[0-4])\./m.test(stdout))
        await expect(run(join(scripts, "rules.sh"), [refused])).rejects.toThrow();
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  });
});
