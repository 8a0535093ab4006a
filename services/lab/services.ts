/** Starts, stops and inspects the services of a lab. */

import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { installationDirectory } from "../../src/runtime/installation.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import type { OpenLab } from "./directory.ts";
import { LabError, labCommand } from "./lab-error.ts";
import { type Host, hostNamed, type Service } from "./plan.ts";
import {
  launch,
  type ProcessState,
  readProcessFile,
  setSessionNice,
  signalGroup,
  signalProcess,
  stateOf,
} from "./process.ts";
import { serviceNice } from "./program-kind.ts";
import { programs } from "./programs.ts";
import type { Readiness } from "./readiness.ts";

/** Time for a service to stop. The service itself exits after 10 s at the latest. */
const stopTimeoutMs = 12_000;
const killTimeoutMs = 5_000;

/** Lines of the log that are shown when a service has failed. */
const excerptLines = 12;
const excerptLineCharacters = 400;

/** `stopped`: never started, or stopped by a command. `dead`: ended for any other reason. */
export type ServiceState = Exclude<ProcessState, "gone"> | "stopped" | "dead";

export function serviceState(lab: OpenLab, service: Service): ServiceState {
  const identity = readProcessFile(lab.directory.processFile(service.name));
  if (identity === undefined) return "stopped";
  const state = stateOf(identity);
  return state === "gone" ? "dead" : state;
}

export function startService(lab: OpenLab, service: Service): void {
  const state = serviceState(lab, service);
  if (state === "running" || state === "paused") throw new LabError(`${service.name} is already ${state}`);
  const host = hostOfService(lab, service);
  launch({
    namespace: host.namespace,
    command: programs[service.kind].command(lab, service, host),
    env: serviceEnv(),
    logFile: lab.directory.log(service.name),
    processFile: lab.directory.processFile(service.name),
  });
}

/**
 * Lets the priority of a service count against other sessions, too. Call it when the service is ready: a start would take
 * the processors from everything else for seconds.
 */
export function raisePriority(lab: OpenLab, service: Service): void {
  const identity = readProcessFile(lab.directory.processFile(service.name));
  if (identity !== undefined) setSessionNice(identity, serviceNice);
}

/** Sends SIGTERM and waits until the process has ended. SIGCONT lets a paused process handle the signal. */
export async function stopService(lab: OpenLab, service: Service, signal: AbortSignal): Promise<void> {
  const identity = aliveIdentity(lab, service);
  signalProcess(identity, "SIGTERM");
  signalGroup(identity, "SIGCONT");
  await waitFor(() => stateOf(identity) === "gone", {
    signal,
    timeoutMs: stopTimeoutMs,
    what: `${service.name} to stop; kill it with  ${labCommand} kill ${service.name}`,
  });
  rmSync(lab.directory.processFile(service.name), { force: true });
}

export async function killService(lab: OpenLab, service: Service, signal: AbortSignal): Promise<void> {
  const identity = aliveIdentity(lab, service);
  signalGroup(identity, "SIGKILL");
  await waitFor(() => stateOf(identity) === "gone", {
    signal,
    timeoutMs: killTimeoutMs,
    what: `${service.name} to end`,
  });
  rmSync(lab.directory.processFile(service.name), { force: true });
}

/** Suspends the process. It cannot react to the signal, and its connections stay open. */
export async function pauseService(lab: OpenLab, service: Service, signal: AbortSignal): Promise<void> {
  const identity = aliveIdentity(lab, service);
  signalGroup(identity, "SIGSTOP");
  await waitFor(() => stateOf(identity) === "paused", {
    signal,
    timeoutMs: killTimeoutMs,
    what: `${service.name} to pause`,
  });
}

export function resumeService(lab: OpenLab, service: Service): void {
  signalGroup(aliveIdentity(lab, service), "SIGCONT");
}

export async function readinessOf(lab: OpenLab, service: Service): Promise<Readiness> {
  return await programs[service.kind].readiness(hostOfService(lab, service));
}

/** Returns the last lines of a service's log, and truncates long lines. */
export function logExcerpt(lab: OpenLab, service: Service): string {
  const file = lab.directory.log(service.name);
  if (!existsSync(file)) return "";
  const lines = readFileSync(file, "utf8").trimEnd().split("\n").slice(-excerptLines);
  return lines.map((line) => line.slice(0, excerptLineCharacters)).join("\n");
}

function aliveIdentity(lab: OpenLab, service: Service) {
  const identity = readProcessFile(lab.directory.processFile(service.name));
  if (identity === undefined || stateOf(identity) === "gone")
    throw new LabError(`${service.name} is not running; start it with  ${labCommand} start ${service.name}`);
  return identity;
}

export function hostOfService(lab: OpenLab, service: Service): Host {
  const host = hostNamed(lab.plan, service.host);
  if (host === undefined) throw new Error(`${service.name} runs on ${service.host}, which is not a host of the lab`);
  return host;
}

/**
 * Passes on the caller's environment, so that variables such as BATON_LOG_LEVEL reach the services. Compiled code is
 * cached for the next start.
 */
function serviceEnv(): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = {
    NODE_COMPILE_CACHE: join(installationDirectory, "node_modules/.cache/baton"),
    ...process.env,
  };
  // `lab env` sets these for programs outside. A service would take them for its settings.
  for (const name of ["BATON_ENDPOINT", "BATON_NATS_SERVERS", "BATON_IDENTITY"]) delete env[name];
  return env;
}
