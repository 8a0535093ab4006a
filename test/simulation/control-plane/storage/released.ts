/** Runs the scenario `storage` with the source of a released version, which it takes from the repository's history. It is the control. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../../check/files.ts";
import { type Release, releases } from "../../../support/checkout.ts";
import type { RunResult } from "../run.ts";

export async function runReleased(release: Release, seeds: number): Promise<readonly RunResult[]> {
  const root = mkdtempSync(join(tmpdir(), "baton-storage-"));
  try {
    const archive = ["archive", releases[release], "package.json", "src"];
    const input = execFileSync("git", archive, { cwd: repositoryRoot, maxBuffer: 2 ** 26 });
    execFileSync("tar", ["-x", "-C", root], { input });
    for (const path of ["test/simulation", "test/support"])
      cpSync(join(repositoryRoot, path), join(root, path), { recursive: true });
    symlinkSync(join(repositoryRoot, "node_modules"), join(root, "node_modules"));
    const { runSeed } = await import(join(root, "test/simulation/control-plane/run.ts"));
    const { storage } = await import(join(root, "test/simulation/control-plane/storage/scenario.ts"));
    const results: RunResult[] = [];
    for (let seed = 1; seed <= seeds; seed++) results.push(await runSeed(seed, false, storage));
    return results;
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}
