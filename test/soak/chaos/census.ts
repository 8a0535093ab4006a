/** Measures what could grow in a lab at rest: its kernels, its processes and its store. */
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { runCommand } from "../../../services/lab/command.ts";
import { readProcessFile, signalProcess } from "../../../services/lab/process.ts";
import { type KernelState, kernelState } from "../../system/kernel-state.ts";
import { type LabFixture, until } from "../../system/lab-fixture.ts";
import { forgetUdpClients } from "../../system/sessions.ts";
import type { Counts } from "./growth.ts";
import { measuredKinds } from "./plan.ts";

/** The value of NODE_OPTIONS with which services can tell the size of their heap. */
export const withHeapProbe: string = `--import=${new URL("heap-probe.ts", import.meta.url)}`;
const storeCensus = fileURLToPath(new URL("store-census.script.ts", import.meta.url));

/** The kernels of instances and gateways, by host. */
export async function readKernels(fixture: LabFixture): Promise<Record<string, KernelState>> {
  const kernels: Record<string, KernelState> = {};
  await forgetUdpClients(fixture);
  for (const { name, role } of fixture.lab.plan.hosts) {
    if (role !== "instance" && role !== "gateway") continue;
    const state = await kernelState(fixture, name);
    // The fence has a chain that is named after the leader's lease.
    const nftables = state.nftables.replace(/chain lease_\w+/, "chain lease");
    // A link-local address follows from the link-layer address.
    const routes = state.routes
      .replaceAll(/^local fe80::\S+/gm, "local fe80::")
      .split("\n")
      .sort()
      .join("\n");
    kernels[name] = { ...state, nftables, routes, links: withoutIdentities(state.links) };
  }
  return kernels;
}

/** A device that an agent creates again gets a new index and link-layer address. A bridge also shows its timers. */
function withoutIdentities(links: string): string {
  return links.replaceAll(/^\d+: |(?:link\/ether|bridge_id|designated_root|\w+_timer) +\S+/gm, "");
}

export async function readCounts(fixture: LabFixture): Promise<Counts> {
  const counts: Record<string, Counts[string]> = {};
  for (const { name, kind, host } of fixture.lab.plan.services)
    if (measuredKinds.includes(kind)) counts[name] = await readProcess(fixture, name, host);
  return { ...counts, store: JSON.parse(await fixture.exec("nats1", process.execPath, storeCensus)) };
}

async function readProcess(fixture: LabFixture, service: string, host: string): Promise<Counts[string]> {
  const { directory } = fixture.lab;
  const identity = readProcessFile(directory.processFile(service));
  if (identity === undefined) throw new Error(`${service} is not running`);
  const probes = () => [...readFileSync(directory.log(service), "utf8").matchAll(/"probedHeapBytes":(\d+)/g)];
  const earlier = probes().length;
  signalProcess(identity, "SIGURG");
  await until(`${service} to log the size of its heap`, 30_000, () => probes().length > earlier);
  const neighbours = await runCommand("ip", ["netns", "pids", fixture.namespace(host)]);
  return {
    heapKiB: Math.round(Number(probes().at(-1)?.[1]) / 1024),
    residentKiB: Number(/^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${identity.pid}/status`, "utf8"))?.[1]),
    files: readdirSync(`/proc/${identity.pid}/fd`).length,
    threads: readdirSync(`/proc/${identity.pid}/task`).length,
    processes: neighbours.trim().split("\n").length,
  };
}
