/** The checkout that the packages are built from, and the build's access to files and programs. */
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";

export const checkout: string = resolve(import.meta.dirname, "../..");
export const manifest: Readonly<Record<"version" | "description" | "license", string>> = JSON.parse(
  read("package.json"),
);

/** A relative path begins at the checkout. */
export function read(...path: readonly string[]): string {
  return readFileSync(resolve(checkout, ...path), "utf8");
}

export function write(path: string, content: string | Uint8Array, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content, { mode });
}

/** The relative paths of all files and links. */
export function filesIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => !entry.isDirectory())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)))
    .sort();
}

/** Names the step that begins. Standard output has only the paths of the packages. */
export function announce(step: string): void {
  process.stderr.write(`[${process.uptime().toFixed().padStart(3)} s] ${step}\n`);
}

export function run(program: string, args: readonly string[], cwd: string = checkout): string {
  const env = { ...process.env, LC_ALL: "C" };
  const { error, status, stdout, stderr } = spawnSync(program, args, {
    cwd,
    env,
    encoding: "utf8",
    maxBuffer: 2 ** 26,
  });
  if (error !== undefined) throw new Error(`${error.message}\nnext: run  sh bin/setup package  as root`);
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} has failed:\n${stdout}${stderr}`);
  return stdout;
}
