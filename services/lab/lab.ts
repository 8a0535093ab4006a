/** Creates, opens and removes a lab, and changes its hosts. */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { sleep } from "../../src/runtime/retry.ts";
import { runCommand } from "./command.ts";
import { areNeighbours, type Cut, cutBetween, cutRuleset, withCut, withoutCut } from "./cut.ts";
import type { OpenLab } from "./directory.ts";
import {
  alreadyUp,
  createLabDirectory,
  type LabDirectory,
  labDirectory,
  readOptions,
  removeLabDirectory,
} from "./directory.ts";
import { edges } from "./edges.ts";
import { LabError, labCommand } from "./lab-error.ts";
import { buildNetwork, existingNamespaces, rebuildHost, removeNamespaces } from "./network.ts";
import type { LabOptions } from "./options.ts";
import { type Host, hostNamed, planLab, type Service, type ServiceKind, serviceNamed } from "./plan.ts";
import { killAllIn, readProcessFile, signalProcess } from "./process.ts";
import { programs } from "./programs.ts";
import { missingRight } from "./rights.ts";
import { logExcerpt, raisePriority, readinessOf, serviceState, startService } from "./services.ts";

/** Time from the start of a service until it must be ready. */
const readyTimeoutMs = 120_000;
/** Each look starts a process, which takes processor time from the starting services. */
const readyPollMs = 300;

/**
 * Services can start in any order. In this order they need not retry their connections, and keepalived takes an address only
 * when baton's rules and the web server are there.
 */
const startOrder: readonly (readonly ServiceKind[])[] = [
  ["ovn", "provider", "bird"],
  ["nats", "provider-door"],
  ["coordinator", "tracker"],
  ["gateway", "agent"],
  ["floating-agent", "web"],
  ["keepalived"],
];

/**
 * Returns when every service is ready. After a failure, everything that was created stays for inspection until `down`.
 */
export async function createLab(
  options: LabOptions,
  say: (line: string) => void,
  signal: AbortSignal,
): Promise<OpenLab> {
  const lab = { plan: planLab(options), directory: labDirectory(options.name) };
  if (existingNamespaces(options.name).length > 0) throw alreadyUp(options.name);
  const missing = missingRight();
  if (missing !== undefined) throw new LabError(`${missing.cause}; ${missing.next}`);
  createLabDirectory(lab.directory, options);
  say(`creating ${lab.plan.hosts.length} hosts and their network`);
  await buildNetwork(lab.plan, lab.directory);
  if (options.secure) {
    const { secureLab } = await import("./lab-authority.ts");
    await secureLab(lab, Date.now());
  }
  await Promise.all(lab.plan.services.map(async (service) => await configure(lab, service)));
  await startInOrder(lab, lab.plan.services, say, signal);
  await edges[options.edge].untilHealthy(lab, readyTimeoutMs, signal);
  return lab;
}

export function openLab(name: string): OpenLab {
  const directory = labDirectory(name);
  const options = readOptions(directory);
  if (options !== undefined) return { plan: planLab(options), directory };
  const flag = name === "baton" ? "" : ` --name ${name}`;
  throw new LabError(`lab ${name} is not up: start it with  ${labCommand} up${flag}`);
}

/** Removes everything that is left of a lab, also after a crash. Returns false if there was nothing. */
export async function removeLab(name: string, signal: AbortSignal): Promise<boolean> {
  const directory = labDirectory(name);
  const namespaces = existingNamespaces(name);
  const existed = namespaces.length > 0 || existsSync(directory.path);
  await killAllIn(namespaces, signal);
  for (const file of processFiles(directory)) {
    const identity = readProcessFile(file);
    if (identity !== undefined) signalProcess(identity, "SIGKILL");
  }
  await removeNamespaces(namespaces);
  removeLabDirectory(directory);
  return existed;
}

/**
 * Restarts a host without its services: it loses its processes and kernel state and keeps its disk. The result is a
 * machine whose network has just come up.
 */
export async function powerCycle(lab: OpenLab, host: Host, signal: AbortSignal): Promise<void> {
  await killAllIn([host.namespace], signal);
  await rebuildHost(lab.plan, lab.directory, host);
}

/** Power-cycles a host and starts its services. With `wait`, returns when they are ready. */
export async function rebootHost(lab: OpenLab, host: Host, wait: boolean, signal: AbortSignal): Promise<void> {
  await powerCycle(lab, host, signal);
  const services = lab.plan.services.filter((service) => service.host === host.name);
  if (wait) await startInOrder(lab, services, () => undefined, signal);
  else for (const service of services) startService(lab, service);
}

export function readCuts(lab: OpenLab): readonly Cut[] {
  if (!existsSync(lab.directory.cutsFile)) return [];
  return JSON.parse(readFileSync(lab.directory.cutsFile, "utf8")) as Cut[];
}

/**
 * Blocks all packets between two hosts, or with `cut: false` lets them pass again. Repeating a call changes nothing.
 */
export async function setCut(lab: OpenLab, a: Host, b: Host, cut: boolean): Promise<void> {
  if (!areNeighbours(a, b))
    throw new LabError(`${a.name} and ${b.name} are not on the same network: cut one of them from a gateway instead`);
  const change = cut ? withCut : withoutCut;
  const cuts = change(readCuts(lab), cutBetween(a.name, b.name));
  const script = lab.directory.script("cuts.nft");
  writeFileSync(
    script,
    cutRuleset(cuts, (name) => hostNamed(lab.plan, name)),
  );
  await runCommand("ip", ["netns", "exec", lab.plan.fabricNamespace, "nft", "-f", script]);
  writeFileSync(lab.directory.cutsFile, `${JSON.stringify(cuts)}\n`);
}

export function hostOf(lab: OpenLab, name: string): Host {
  const host = hostNamed(lab.plan, name);
  if (host !== undefined) return host;
  throw new LabError(`there is no host ${name}; the hosts are ${lab.plan.hosts.map((known) => known.name).join(", ")}`);
}

export function serviceOf(lab: OpenLab, name: string): Service {
  const service = serviceNamed(lab.plan, name);
  if (service !== undefined) return service;
  throw new LabError(
    `there is no service ${name}; the services are ${lab.plan.services.map((known) => known.name).join(", ")}`,
  );
}

/** Waits until all services are ready. Fails at once if one of them has ended, and shows the end of its log. */
export async function untilReady(lab: OpenLab, services: readonly Service[], signal: AbortSignal): Promise<void> {
  const endMs = performance.now() + readyTimeoutMs;
  // After the first failure, the waits for the other services end too.
  const failed = new AbortController();
  const either = AbortSignal.any([signal, failed.signal]);
  try {
    await Promise.all(services.map(async (service) => await untilOneReady(lab, service, endMs, either)));
  } finally {
    failed.abort();
  }
  for (const service of services) raisePriority(lab, service);
}

async function untilOneReady(lab: OpenLab, service: Service, endMs: number, signal: AbortSignal): Promise<void> {
  for (;;) {
    const state = serviceState(lab, service);
    if (state !== "running")
      throw new LabError(`${service.name} is ${state}. The end of its log:\n${logExcerpt(lab, service)}`);
    const readiness = await readinessOf(lab, service);
    if (readiness.kind === "ready") return;
    if (performance.now() >= endMs) {
      const why = readiness.kind === "silent" ? "it does not answer" : readiness.reasons.join("; ");
      throw new LabError(
        `${service.name} is not ready after ${readyTimeoutMs / 1000} s: ${why}. The end of its log:\n${logExcerpt(lab, service)}`,
      );
    }
    await sleep(readyPollMs, signal);
  }
}

export async function configure(lab: OpenLab, service: Service): Promise<void> {
  mkdirSync(lab.directory.data(service.host), { recursive: true });
  await programs[service.kind].configure(lab, service, hostOf(lab, service.host));
}

/** Starts one group after the other, and returns when all are ready. */
async function startInOrder(
  lab: OpenLab,
  services: readonly Service[],
  say: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  for (const kinds of startOrder) {
    const group = services.filter((service) => kinds.includes(service.kind));
    if (group.length === 0) continue;
    say(`starting ${group.map((service) => service.name).join(", ")}`);
    for (const service of group) startService(lab, service);
    await untilReady(lab, group, signal);
  }
}

function processFiles(directory: LabDirectory): readonly string[] {
  const folder = dirname(directory.processFile("any"));
  return existsSync(folder) ? readdirSync(folder).map((name) => `${folder}/${name}`) : [];
}
