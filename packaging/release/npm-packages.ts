/** Copies the npm packages that baton needs at run time on one architecture, with Node.js. */
import { hash } from "node:crypto";
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Architecture } from "./architectures.ts";
import { checkout, read, run } from "./checkout.ts";

interface LockedPackage {
  readonly version: string;
  readonly integrity?: string;
  readonly dev?: boolean;
  readonly link?: boolean;
  readonly os?: string | readonly string[];
  readonly cpu?: string | readonly string[];
}

/** Returns the directory of each package. */
export function copyNpmPackages(target: string, architecture: Architecture): string[] {
  const locked: Record<string, LockedPackage> = JSON.parse(read("package-lock.json")).packages;
  const isNeeded = ({ dev, link, os = "linux", cpu = architecture.npm }: LockedPackage): boolean =>
    !dev && !link && [os].flat().includes("linux") && [cpu].flat().includes(architecture.npm);
  return Object.entries(locked)
    .filter(([path, entry]) => path.startsWith("node_modules/") && isNeeded(entry))
    .map(([path, entry]) => {
      const [from, to] = [join(checkout, path), join(target, path)];
      const filter = (source: string): boolean => source !== join(from, "node_modules");
      if (existsSync(from)) cpSync(from, to, { recursive: true, filter });
      else download(path.replace(/.*node_modules\//, ""), entry, to);
      return to;
    });
}

/** npm installs only the packages of this machine's architecture. */
function download(name: string, { version, integrity }: LockedPackage, directory: string): void {
  mkdirSync(directory, { recursive: true });
  const options = ["--prefer-offline", "--loglevel=error", "--pack-destination", directory];
  const file = join(directory, run("npm", ["pack", ...options, `${name}@${version}`]).trim());
  if (`sha512-${hash("sha512", readFileSync(file), "base64")}` !== integrity)
    throw new Error(`the download of ${name} ${version} differs from its checksum in package-lock.json`);
  run("tar", ["-xzf", file, "--strip-components=1", "--no-same-owner"], directory);
  rmSync(file);
}

/** Removes the builds for other systems, LevelDB's source, tests and source maps. */
export function removeUnusedFiles(target: string, { npm }: Architecture): void {
  const cwd = join(target, "node_modules");
  const level = [`prebuilds/!(linux-${npm})`, "prebuilds/*/*.musl.node", "deps"].map((path) => `classic-level/${path}`);
  for (const path of globSync([...level, "@koromix/*/musl_*", "[!@]*/{test,tests,benchmarks}", "**/*.map"], { cwd }))
    rmSync(join(cwd, path), { recursive: true, force: true });
}
