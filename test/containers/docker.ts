/** Docker's command line, for tests that run beside the engine of test/containers/engine/run. */
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";

export const image = "baton";

// These tests count all containers of their engine, and change the addresses of its host.
if (process.env["ENGINE_CGROUP"] === undefined)
  throw new Error("the container tests need an engine of their own: run  npm run test:containers");

/** Returns the standard output. Throws if the command fails. */
export async function output(program: string, ...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, [...args], { cwd: repositoryRoot })).stdout.trim();
}

export async function docker(...args: readonly string[]): Promise<string> {
  return await output("docker", ...args);
}

/** Loads an archive of engine/build-image or engine/build-release. The lock keeps another run from replacing it meanwhile. */
export async function load(archive: string): Promise<void> {
  const cache = process.env["ENGINE_CACHE"];
  await output("flock", `${cache}/lock`, "docker", "load", "--quiet", "--input", `${cache}/${archive}`);
}

/**
 * Gives the engine the layers that need a network, which it lacks. Since the fix of CVE-2024-24557, Docker reuses only layers that
 * it has marked as built locally, and an archive loses that mark. engine/build-image has built these, so they get it back.
 */
export async function loadDownloads(): Promise<void> {
  await load("downloads.tar");
  const metadata = await docker("info", "--format", "{{.DockerRootDir}}/image/{{.Driver}}/imagedb/metadata/sha256");
  for (const id of readFileSync(`${process.env["ENGINE_CACHE"]}/downloads.tar.ids`, "utf8").match(/\w{64}/g) ?? []) {
    mkdirSync(`${metadata}/${id}`, { recursive: true });
    writeFileSync(`${metadata}/${id}/builtLocally`, Uint8Array.of(1));
  }
}

/** Names of all containers, volumes, and networks other than Docker's own. */
export async function leftovers(): Promise<readonly string[]> {
  const lists = await Promise.all([
    docker("ps", "--all", "--format", "{{.Names}}"),
    docker("volume", "ls", "--quiet"),
    docker("network", "ls", "--filter", "type=custom", "--format", "{{.Name}}"),
  ]);
  return lists.flatMap((list) => list.split("\n")).filter((name) => name !== "");
}

/** The user id of each process of a container whose program has one of these names. */
export async function usersOf(container: string, programs: readonly string[]): Promise<readonly string[]> {
  const rows = (await docker("top", container, "-o", "pid,uid,args")).split("\n").slice(1);
  const fields = rows.map((row) => row.trim().split(/\s+/));
  return fields.filter(([, , path = ""]) => programs.includes(path.split("/").at(-1) ?? "")).map(([, uid = ""]) => uid);
}
