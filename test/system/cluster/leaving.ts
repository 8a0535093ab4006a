/** What the tests of a host's entry into a cluster and of its removal share. The hosts are on a LAN. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { type CommandResult, runCommand } from "../../../services/lab/command.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Initialized, type TypedCluster, waitMs } from "../secure/typed-cluster.ts";

export const address = "10.77.0.100";
export const patience = { timeout: waitMs, interval: 500 };

export async function init(cluster: TypedCluster, host: string, ...options: string[]): Promise<Initialized> {
  const first = await cluster.done<Initialized>(host, ["init", ...options, "--directory", cluster.at(host)]);
  cluster.start(host, first);
  return first;
}

/** Types a printed line once. */
export function typeLine(cluster: TypedCluster, host: string, line: string): Promise<CommandResult> {
  return cluster.run(host, [...line.split(" ").slice(1), "--directory", cluster.at(host)]);
}

/** Expects that the host refuses the line, and keeps its configurations and keys. Returns the message. */
export async function expectRefused(cluster: TypedCluster, host: string, line: string): Promise<string> {
  const files = (): Record<string, string> => {
    const identities = cluster.at(host, "state/identity");
    const configurations = readdirSync(cluster.at(host)).filter((name) => name.endsWith(".yaml"));
    const certificates = readdirSync(identities).filter((name) => /\.(json|joining)$/.test(name));
    return Object.fromEntries([
      ...configurations.map((name) => [name, readFileSync(cluster.at(host, name), "utf8")]),
      ...certificates.map((name) => [name, JSON.parse(readFileSync(join(identities, name), "utf8")).certificate]),
    ]);
  };
  const before = files();
  const { code, stderr } = await typeLine(cluster, host, line);
  expect(code, stderr).toBe(3);
  expect(stderr).toContain("rm -rf ");
  expect(files()).toEqual(before);
  return stderr;
}

/** Stops the services, and pastes the commands of the refusal into a shell. */
export async function leave(cluster: TypedCluster, host: string, refusal: string, services: string[]): Promise<void> {
  for (const service of services) await cluster.stop(host, service);
  const commands = refusal.split("\n").filter((line) => line.startsWith("     "));
  const PATH = `${join(repositoryRoot, "bin")}:${process.env["PATH"]}`;
  const [program, ...prefix] = cluster.inside(host, { env: { PATH } });
  await runCommand(program, [...prefix, "sh", "-ec", commands.join("\n")]);
}

export async function untilHealthy(cluster: TypedCluster, host: string): Promise<void> {
  await expect.poll(async () => (await cluster.run(host, ["status"])).stdout, patience).toContain("is healthy");
}

export async function untilConnected(
  cluster: TypedCluster,
  host: string,
  wanted: Record<string, boolean>,
): Promise<void> {
  const read = async () => {
    const instances = await cluster.eventually<{ name: string; connected: boolean }[]>(host, ["instances"]);
    return Object.fromEntries(instances.map(({ name, connected }) => [name, connected]));
  };
  await expect.poll(read, patience).toEqual(wanted);
}
