/** Builds the packages once for all tests of the same code. */
import { execFile } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";
import { buildLock } from "../support/packed-package.ts";
import { isFull } from "./extent.ts";
import { revision } from "./revision.ts";

/** Removes the packages of other code first. */
const script = `output=$1; shift
[ ! -d "$output" ] || exit 0
rm -rf "$(dirname "$output")"
npm run package -- "$@" --output "$output.new"
mv "$output.new" "$output"`;

async function build(name: string, ...options: readonly string[]): Promise<string> {
  const output = join(repositoryRoot, "node_modules/.cache/packages", name, revision(":!test"));
  await promisify(execFile)("flock", [buildLock, "sh", "-ec", script, "build", output, ...options], {
    cwd: repositoryRoot,
  });
  return output;
}

/** The file of this machine's .deb. The variable DEB names one to test instead. */
export async function builtDeb(): Promise<string> {
  if (process.env["DEB"]) return process.env["DEB"];
  const directory = await build("deb", "--only", "deb", "--quick");
  return join(directory, readdirSync(directory)[0] ?? "");
}

/** The directory with all formats for all architectures. The variable PACKAGES names one to test instead. */
export async function builtPackages(): Promise<string> {
  return process.env["PACKAGES"] || (await (isFull ? build("release") : build("quick", "--quick")));
}
