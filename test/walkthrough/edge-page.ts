/** Follows the set-up of an edge on two empty hosts like real ones. The commands and settings come from the pages themselves. */
import { spawn } from "node:child_process";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { expect } from "vitest";
import { parseDocument } from "yaml";
import { runCommand } from "../../services/lab/command.ts";
import { providerEnvironment } from "../../services/lab/foreign/provider.ts";
import { configure, untilReady } from "../../services/lab/lab.ts";
import type { LabEdge } from "../../services/lab/options.ts";
import type { Service } from "../../services/lab/plan.ts";
import { startService } from "../../services/lab/services.ts";
import { rehearsed } from "../system/edges/rehearsed.ts";
import { type Initialized, TypedCluster, waitMs } from "../system/secure/typed-cluster.ts";
import { expectShown, transcribe } from "./output.ts";
import { blockWith, sectionOf } from "./quotes.ts";

export interface EdgePage {
  readonly path: string;
  /** Of the section that sets the edge up. */
  readonly heading: string;
  readonly edge: LabEdge;
  readonly mtu?: number;
  /** Takes the place of the page's example. */
  readonly address: string;
  /** Default: the address. */
  readonly reachedAt?: string;
  /** The network's own services. */
  readonly services: readonly Omit<Service, "name">[];
  /** What the reader has before baton. */
  prepare?(cluster: TypedCluster): Promise<void>;
  /** What else happens at an instance: while it holds the address, and during the drain. */
  disturb?(cluster: TypedCluster, host: string): Promise<void>;
}

export const instances = ["vm-a", "vm-b"] as const;

export function shellAt(cluster: TypedCluster, host: string, script: string): Promise<string> {
  const [program, ...args] = cluster.inside(host);
  return runCommand(program, [...args, "sh", "-ec", script]);
}

/** The program ends with the cluster's namespaces. */
export function spawnAt(cluster: TypedCluster, host: string, command: readonly string[]): void {
  const [program, ...args] = cluster.inside(host);
  spawn(program, [...args, ...command], { stdio: "ignore" });
}

export async function followPage(page: EdgePage): Promise<void> {
  const { path, heading, edge, mtu = 1_500, address, reachedAt = address } = page;
  const { blocks, commands, outputs } = sectionOf(path, heading);
  // The page must supply these two.
  const { HCLOUD_TOKEN: token = "", AWS_DEFAULT_REGION: _, ...env } = providerEnvironment;
  await using cluster = await TypedCluster.create({ name: "baton-t-page", edge, env, network: { hosts: "real", mtu } });
  const services = page.services.map((service) => ({ ...service, name: service.kind }));
  for (const service of services) {
    await configure(cluster.lab, service);
    startService(cluster.lab, service);
  }
  await page.prepare?.(cluster);
  await untilReady(cluster.lab, services, AbortSignal.timeout(waitMs));
  const wordsOf = (line: string): string[] =>
    line
      .trim()
      .replace(/\d+(\.\d+){3}/, address)
      .split(" ")
      .slice(1);

  const init = wordsOf(blockWith("docs/setup/lan.md", "baton init"));
  const first = await cluster.done<Initialized>("vm-a", [...init, "--directory", cluster.at("vm-a")]);
  const config = cluster.at("vm-a", "coordinator.yaml");
  for (const { text } of blocks) if (text.startsWith("edges:")) appendFileSync(config, text.replace("…", token));
  cluster.start("vm-a", first);
  await cluster.join("vm-b", first.joins[0]?.command ?? "");
  for (const host of instances) {
    const file = cluster.at(host, "agent.yaml");
    const settings = parseDocument(readFileSync(file, "utf8") + blockWith("docs/setup/edges.md", "rehearsalPort"));
    writeFileSync(file, settings.toString());
    await cluster.restart(host, "agent");
  }
  const compare = async (command: string, ...options: readonly string[]): Promise<void> => {
    const { code, stdout } = await cluster.run("vm-a", [...wordsOf(command), ...options]);
    transcribe(command, stdout);
    expect(code, stdout).toBe(0);
    for (const output of outputs) if (output.command === command) expectShown(output, stdout);
  };
  for (const text of commands) {
    if (text.startsWith("baton addresses add")) await addAddress(cluster, wordsOf(text));
    if (text.startsWith("baton edges test")) await compare(text, "--config", config);
  }
  const greeting = () => shellAt(cluster, "client1", `timeout 3 bash -c 'head -n1 </dev/tcp/${reachedAt}/7440'`);
  await expect.poll(greeting, { timeout: waitMs, interval: 500 }).toBe("vm-a\n");
  await compare("baton addresses");
  await cluster.connect("old", reachedAt);
  await page.disturb?.(cluster, "vm-a");
  await cluster.expectAlive("old", "vm-a");

  // The rehearsal's UDP flows would hold the drain for minutes.
  const remap = [
    ...wordsOf(blockWith("docs/setup/lan.md", "baton remap")),
    "--yes",
    "--udp-idle",
    "5s",
    "--linger",
    "2s",
  ];
  let remapped: Promise<unknown> | undefined;
  const { kinds } = await rehearsed(
    cluster.inside("client1"),
    [reachedAt, ...(edge === "cloud" ? [] : ["--hold", "6s"])],
    () => {
      remapped = cluster.done("vm-a", remap, { timeoutMs: 5 * waitMs }).catch((error: unknown) => error);
    },
  );
  expect(
    kinds.filter(({ faults }) => faults.length > 0),
    cluster.logEnds(),
  ).toEqual([]);
  await cluster.connect("new", reachedAt);
  for (const host of instances) await page.disturb?.(cluster, host);
  await cluster.expectAlive("old", "vm-a");
  await cluster.client.close("old");
  expect(await remapped).toMatchObject({ outcome: "completed", flows: { cut: 0, lost: 0 } });
  await cluster.expectAlive("new", "vm-b");
}

/** With a slow driver the command says that its outcome is unknown. Only then may its repetition find the address. */
async function addAddress(cluster: TypedCluster, words: readonly string[]): Promise<void> {
  let said = "";
  const attempt = async (): Promise<string> => {
    const { code, stderr } = await cluster.run("vm-a", words);
    said += stderr;
    return code === 0 || /unknown whether.*ADDRESS_EXISTS/s.test(said) ? "added" : said;
  };
  await expect.poll(attempt, { timeout: waitMs, interval: 1_000 }).toBe("added");
}
