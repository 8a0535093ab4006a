/** Unpacks an earlier version of baton from the repository's history. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";

const run = promisify(execFile);

/** The commit of each released version. */
export const releases = {
  "0.1.0": "f805c73",
  "0.2.0": "dc4d7ca",
  "0.3.0": "6a57899",
  "0.4.0": "8daa5462",
  "0.5.0": "09e86b60",
  "0.6.0": "21369ead",
  "0.7.0": "0ab166eb",
} as const;
export type Release = keyof typeof releases;
export const lastRelease = "0.7.0" satisfies Release;

export interface Checkout extends Disposable {
  readonly root: string;
}

/** The commit with its npm packages, in a temporary directory. */
export async function unpackCheckout(commit: string): Promise<Checkout> {
  const root = mkdtempSync(join(tmpdir(), "baton-released-"));
  const remove = (): void => rmSync(root, { recursive: true, force: true });
  try {
    const archive = join(root, "released.tar");
    await run("git", ["archive", "--output", archive, commit], { cwd: repositoryRoot });
    await run("tar", ["-xf", archive, "-C", root]);
    const install = ["ci", "--omit=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"];
    await run("npm", install, { cwd: root });
    // Version 0.1.0 looks for Node.js here. Some versions of npm do not create this link.
    mkdirSync(join(root, "node_modules/.bin"), { recursive: true });
    rmSync(join(root, "node_modules/.bin/node"), { force: true });
    symlinkSync(process.execPath, join(root, "node_modules/.bin/node"));
  } catch (error) {
    remove();
    throw error;
  }
  return { root, [Symbol.dispose]: remove };
}
