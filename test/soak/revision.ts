/** Names the code under test. */
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { repositoryRoot } from "../check/files.ts";

const git = (...args: readonly string[]): string =>
  execFileSync("git", args, { cwd: repositoryRoot, encoding: "utf8", maxBuffer: 2 ** 28 });

/** The commit, and a hash of the changes since it if there are any. `pathspecs` narrow the changes that count. */
export function revision(...pathspecs: readonly string[]): string {
  const commit = git("rev-parse", "--short=10", "HEAD").trim();
  // Walkthroughs write files elsewhere in the checkout.
  const folders = ["bin", "packaging", "services", "src", "test", ...pathspecs];
  const added = git("ls-files", "-z", "--others", "--exclude-standard", ...folders).match(/[^\0]+/g) ?? [];
  const changes = git("diff", "HEAD", "--", ...pathspecs) + added.join() + git("hash-object", "--", ...added);
  return changes === "" ? commit : `${commit}-changed-${hash("sha256", changes).slice(0, 8)}`;
}
