/** baton as a package installs it: compiled JavaScript without the TypeScript sources. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { buildLock } from "../../support/packed-package.ts";

export class Installation implements Disposable {
  readonly directory = mkdtempSync(join(tmpdir(), "baton-bench-"));
  readonly baton = join(this.directory, "bin/baton");
  /** Keeps the cache of compiled code out of the checkout's node_modules. */
  readonly env: NodeJS.ProcessEnv = { ...process.env, NODE_COMPILE_CACHE: join(this.directory, "cache") };

  build(): void {
    const paths = ["bin", "dist", "package.json", "packaging/systemd", "proto", "schemas"];
    const script = 'sh packaging/build && cp -a --parents "$@" "$0"';
    execFileSync("flock", [buildLock, "sh", "-c", script, this.directory, ...paths], { cwd: repositoryRoot });
    symlinkSync(join(repositoryRoot, "nats"), join(this.directory, "nats"));
    symlinkSync(join(repositoryRoot, "node_modules"), join(this.directory, "node_modules"));
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
