/** Creates and removes the lab's namespaces, veth pairs and bridges with the commands of network-script.ts. */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { installationDirectory } from "../../src/runtime/installation.ts";
import { runCommand } from "./command.ts";
import type { LabDirectory } from "./directory.ts";
import {
  bridgeLines,
  cableLines,
  gateOf,
  hostScript,
  portLines,
  separateSocketTables,
  unplugLines,
} from "./network-script.ts";
import { type Host, isNamespaceOf, type LabPlan } from "./plan.ts";

/** Directory in which iproute2 keeps named namespaces. */
export const namespaceDirectory = "/run/netns";
const gateDirectory = join(installationDirectory, "packaging/systemd");

export async function buildNetwork(plan: LabPlan, directory: LabDirectory): Promise<void> {
  await batch(directory, "fabric-namespace", [`netns add ${plan.fabricNamespace}`]);
  await runCommand("ip", ["netns", "exec", plan.fabricNamespace, "sh", "-c", separateSocketTables]);
  await batch(directory, "fabric-bridges", bridgeLines(plan), plan.fabricNamespace);
  await boot(plan, directory, plan.hosts);
}

/** Replaces the namespace of a host, and with it all kernel state. The processes of the host must have ended. */
export async function rebuildHost(plan: LabPlan, directory: LabDirectory, host: Host): Promise<void> {
  await batch(directory, `${host.name}-unplug`, unplugLines(host), plan.fabricNamespace);
  await removeNamespaces([host.namespace]);
  await boot(plan, directory, [host]);
}

export function existingNamespaces(lab: string): readonly string[] {
  try {
    return readdirSync(namespaceDirectory).filter((namespace) => isNamespaceOf(lab, namespace));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

/** `ip netns del` removes the name at once. The kernel frees the namespace when its last process has ended. */
export async function removeNamespaces(namespaces: readonly string[]): Promise<void> {
  await Promise.all(namespaces.map(async (namespace) => await runCommand("ip", ["netns", "del", namespace])));
}

/** As with packaging/systemd, the gate rules are loaded before the host is connected to the network. */
async function boot(plan: LabPlan, directory: LabDirectory, hosts: readonly Host[]): Promise<void> {
  const label = hosts.length === 1 ? (hosts[0]?.name ?? "") : "all";
  const namespaces = hosts.map((host) => `netns add ${host.namespace}`);
  const file = writeBatch(directory, `${label}-namespaces`, namespaces);
  // Not `ip -n`: it would hide the names of the new namespaces from other processes.
  await runCommand("nsenter", [`--net=${join(namespaceDirectory, plan.fabricNamespace)}`, "ip", "-batch", file]);
  await Promise.all(hosts.map(loadGate));
  await batch(directory, `${label}-cables`, cableLines(plan, hosts));
  await batch(directory, `${label}-ports`, portLines(hosts), plan.fabricNamespace);
  await Promise.all(hosts.map(async (host) => await setUpHost(directory, host)));
}

async function loadGate(host: Host): Promise<void> {
  const gate = gateOf(host);
  if (gate === undefined) return;
  await runCommand("ip", ["netns", "exec", host.namespace, "nft", "-f", join(gateDirectory, gate)]);
}

async function setUpHost(directory: LabDirectory, host: Host): Promise<void> {
  const script = directory.script(`${host.name}.sh`);
  writeFileSync(script, hostScript(host));
  await runCommand("ip", ["netns", "exec", host.namespace, "sh", script]);
}

async function batch(
  directory: LabDirectory,
  name: string,
  lines: readonly string[],
  namespace?: string,
): Promise<void> {
  const file = writeBatch(directory, name, lines);
  await runCommand("ip", [...(namespace === undefined ? [] : ["-n", namespace]), "-batch", file]);
}

function writeBatch(directory: LabDirectory, name: string, lines: readonly string[]): string {
  const file = directory.script(`${name}.batch`);
  writeFileSync(file, `${lines.join("\n")}\n`);
  return file;
}
