/** baton as a package installs it: compiled JavaScript without the TypeScript sources. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";

export class Installation implements Disposable {
  readonly directory = mkdtempSync(join(tmpdir(), "baton-bench-"));
  readonly baton = join(this.directory, "bin/baton");
  /** Keeps the cache of compiled code out of the checkout's node_modules. */
  readonly env: NodeJS.ProcessEnv = { ...process.env, NODE_COMPILE_CACHE: join(this.directory, "cache") };

  build(): void {
    execFileSync("sh", [join(repositoryRoot, "packaging/build")]);
    for (const path of ["bin/baton", "dist", "package.json", "packaging/systemd", "proto", "schemas"])
      cpSync(join(repositoryRoot, path), join(this.directory, path), { recursive: true });
    symlinkSync(join(repositoryRoot, "node_modules"), join(this.directory, "node_modules"));
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
