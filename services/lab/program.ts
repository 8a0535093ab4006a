/** `baton lab COMMAND`: runs a baton cluster and its clients in network namespaces on this machine. */

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { Command, CommanderError, Option } from "commander";
import { systemClock } from "../../src/runtime/clock.ts";
import { outsideEndpoints } from "./config-files.ts";
import { edges } from "./edges.ts";
import { createLab, hostOf, openLab, rebootHost, removeLab, serviceOf, setCut, untilReady } from "./lab.ts";
import { LabError, labCommand as launcher } from "./lab-error.ts";
import { checkOptions, defaultOptions, flagOf, type LabOptions, labEdges, labFamilies, labHosts } from "./options.ts";
import { batonProgram } from "./program-kind.ts";
import { isHealthy, statusOf, statusText } from "./report.ts";
import { killService, pauseService, resumeService, startService, stopService } from "./services.ts";
import { subscriberEnvironment, withoutRelays } from "./subscriber.ts";

const wrongUsage = 2;
const interrupted = 130;

interface Named {
  readonly name: string;
}

function buildProgram(signal: AbortSignal): Command {
  const program = new Command(launcher)
    .description("Runs a baton cluster and its clients in network namespaces on this host.")
    .usage("COMMAND [options]")
    .exitOverride()
    .configureHelp({ showGlobalOptions: true });
  addLifeCommands(program, signal);
  addServiceCommands(program, signal);
  addHostCommands(program, signal);
  return program;
}

function addLifeCommands(program: Command, signal: AbortSignal): void {
  const up = labCommand(
    program,
    "up",
    "create the network, start all services and wait until they are ready",
    "up --gateways 2",
  );
  for (const [flag, key, text] of countOptions) up.option(`--${flag} <number>`, text, wholeNumber, defaultOptions[key]);
  up.option("--secure", "encrypt and authenticate all connections between services");
  up.addOption(
    new Option("--family <family>", "addresses that the cluster uses")
      .choices(labFamilies)
      .default(defaultOptions.family),
  );
  up.addOption(
    new Option("--edge <edge>", "what moves addresses: a cluster's gateways, or keepalived with or without baton")
      .choices(labEdges)
      .default(defaultOptions.edge),
  );
  up.addOption(
    new Option("--hosts <kind>", "real: instances have a second interface and strict reverse-path filters").choices(
      labHosts,
    ),
  );
  up.action(async (flags: UpFlags) => {
    const unused = edges[flags.edge].unusedOptions.find((key) => up.getOptionValueSource(key) === "cli");
    if (unused !== undefined)
      throw new CommanderError(wrongUsage, "lab.up", `--${flagOf(unused)} does not apply to --edge ${flags.edge}`);
    await bringUp(flags, signal);
  });
  labCommand(program, "down", "stop and remove a lab, also after a crash", "down").action(async ({ name }: Named) => {
    say((await removeLab(name, signal)) ? `lab ${name} is removed` : `there was no lab ${name}`);
  });
  labCommand(
    program,
    "status",
    "show hosts, services and cuts; exit code 1 if a host is missing or a service is not ready",
    "status --json",
  )
    .option("--json", "print one JSON object")
    .action(async ({ name, json }: Named & { readonly json?: boolean }) => {
      const status = await statusOf(openLab(name));
      say(json ? JSON.stringify(status) : statusText(status));
      if (!isHealthy(status)) process.exitCode = 1;
    });
  labCommand(program, "env", "print the shell commands that point clients and subscribers to the lab", "env").action(
    async ({ name }: Named) => {
      const lab = openLab(name);
      const endpoints = outsideEndpoints(lab.plan, lab.directory);
      if (endpoints.length === 0)
        throw new LabError(`lab ${name} has no coordinator: run commands on its hosts with  ${launcher} exec`);
      const variables = { BATON_ENDPOINT: endpoints.join(","), ...(await subscriberEnvironment(lab, signal)) };
      for (const [variable, value] of Object.entries(variables)) say(`export ${variable}=${value}`);
    },
  );
}

function addServiceCommands(program: Command, signal: AbortSignal): void {
  labCommand(program, "logs <service>", "print the log of a service", "logs agent-vm-a --lines 20")
    .option("-f, --follow", "keep printing new lines")
    .option("-n, --lines <number>", "print only this many lines from the end", wholeNumber)
    .action(async (service: string, flags: Named & { readonly follow?: boolean; readonly lines?: number }) => {
      const lab = openLab(flags.name);
      const file = lab.directory.log(serviceOf(lab, service).name);
      if (!existsSync(file)) throw new LabError(`${service} has never been started`);
      const lines = flags.lines === undefined ? "+1" : String(flags.lines);
      await runHere("tail", ["-n", lines, ...(flags.follow ? ["-F"] : []), file]);
    });
  labCommand(program, "start <service>", "start a service and wait until it is ready", "start agent-vm-a")
    .option("--no-wait", "return without waiting until it is ready")
    .action(async (name: string, flags: Named & { readonly wait: boolean }) => {
      const lab = openLab(flags.name);
      const service = serviceOf(lab, name);
      startService(lab, service);
      if (flags.wait) await untilReady(lab, [service], signal);
      say(`${name} has started`);
    });
  const actions = [
    ["stop", "stop a service with SIGTERM and wait until it has ended", "has stopped", stopService],
    ["kill", "kill a service with SIGKILL", "is killed", killService],
    ["pause", "suspend a service with SIGSTOP", "is paused", pauseService],
    ["resume", "continue a paused service with SIGCONT", "runs again", resumeService],
  ] as const;
  for (const [verb, text, done, act] of actions) {
    labCommand(program, `${verb} <service>`, text, `${verb} tracker1`).action(async (name: string, flags: Named) => {
      const lab = openLab(flags.name);
      await act(lab, serviceOf(lab, name), signal);
      say(`${name} ${done}`);
    });
  }
}

function addHostCommands(program: Command, signal: AbortSignal): void {
  labCommand(
    program,
    "exec <host> [command...]",
    "run a command in the network namespace of a host, and exit with its exit code",
    "exec vm-a -- ip address",
  ).action(async (host: string, command: readonly string[], { name }: Named) => {
    if (command.length === 0)
      throw new CommanderError(wrongUsage, "lab.exec", "no command is given: use  exec HOST -- COMMAND");
    const lab = openLab(name);
    const at = hostOf(lab, host);
    const PATH = [process.env["PATH"] ?? [], dirname(batonProgram)].flat().join(":");
    const env = { ...withoutRelays(lab, process.env), PATH, ...edges[lab.plan.options.edge].environment(lab, at) };
    await runHere("ip", ["netns", "exec", at.namespace, ...command], env);
  });
  labCommand(
    program,
    "reboot <host>",
    "restart a host: it loses its processes and kernel state, and its services start again",
    "reboot vm-a",
  )
    .option("--no-wait", "return without waiting until the services are ready")
    .action(async (host: string, { name, wait }: Named & { readonly wait: boolean }) => {
      const lab = openLab(name);
      await rebootHost(lab, hostOf(lab, host), wait, signal);
      say(`${host} has restarted`);
    });
  const links = [
    ["cut", "block all packets between two hosts on the same network", true],
    ["heal", "let packets pass again between two hosts that were cut", false],
  ] as const;
  for (const [verb, text, cut] of links) {
    labCommand(program, `${verb} <host> <other>`, text, `${verb} vm-a vm-b`).action(
      async (a: string, b: string, { name }: Named) => {
        const lab = openLab(name);
        await setCut(lab, hostOf(lab, a), hostOf(lab, b), cut);
        say(`packets between ${a} and ${b} ${cut ? "are blocked" : "can pass"}`);
      },
    );
  }
}

const countOptions = [
  ["instances", "instances", "number of instances"],
  ["gateways", "gateways", "number of gateways"],
  ["trackers", "trackers", "number of separate trackers; 0 needs --hosting"],
  ["coordinators", "coordinators", "number of coordinators"],
  ["clients", "clients", "number of clients"],
  ["nats", "nats", "number of NATS servers"],
  ["hosting", "hosting", "number of instances whose agents may host a tracker"],
  ["mtu", "mtu", "MTU of the fabric in bytes"],
  ["client-mtu", "clientMtu", "MTU of the client network in bytes"],
] as const;

type UpFlags = Omit<LabOptions, "secure"> & { readonly secure?: boolean };

async function bringUp({ secure = false, ...flags }: UpFlags, signal: AbortSignal): Promise<void> {
  const checked = checkOptions({ ...flags, secure });
  if (!checked.ok) throw new CommanderError(wrongUsage, "lab.up", checked.message);
  const startMs = performance.now();
  try {
    const { plan } = await createLab(checked.options, say, signal);
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
    say(
      `lab ${flags.name} is up after ${seconds} s with ${plan.hosts.length} hosts and ${plan.services.length} services`,
    );
    for (const line of edges[flags.edge].advice(plan)) say(line);
  } catch (error) {
    if (signal.aborted) await removeLab(flags.name, systemClock.timeout(cleanUpTimeoutMs));
    throw error;
  }
}

const cleanUpTimeoutMs = 10_000;

function labCommand(program: Command, nameAndArguments: string, description: string, example: string): Command {
  return program
    .command(nameAndArguments)
    .description(description)
    .option("--name <name>", "name of the lab", defaultOptions.name)
    .addHelpText("after", `\nExample:\n  ${launcher} ${example}`);
}

function wholeNumber(text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text);
  throw new CommanderError(wrongUsage, "lab.number", `${text}: expected a whole number`);
}

/** Runs a program on this terminal, and makes its exit code that of this process. */
async function runHere(file: string, args: readonly string[], env: NodeJS.ProcessEnv = process.env): Promise<void> {
  const child = spawn(file, [...args], { stdio: "inherit", env });
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  child.on("error", reject);
  child.on("close", (code, signal) => resolve(code ?? (signal === null ? 1 : interrupted)));
  // Ctrl-C reaches the child through the terminal, but `kill` signals only this process.
  process.on("SIGTERM", () => child.kill("SIGTERM"));
  process.exitCode = await promise;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Returns the exit code. */
export async function runLab(args: readonly string[]): Promise<number> {
  const controller = new AbortController();
  process.once("SIGINT", () => controller.abort());
  process.once("SIGTERM", () => controller.abort());
  try {
    await buildProgram(controller.signal).parseAsync(args, { from: "user" });
    return Number(process.exitCode ?? 0);
  } catch (error) {
    return explain(error, controller.signal);
  }
}

/** Prints the error to stderr, unless commander has done so. Returns the exit code. */
function explain(error: unknown, signal: AbortSignal): number {
  if (signal.aborted) return interrupted;
  if (error instanceof CommanderError) {
    if (error.code.startsWith("lab.")) process.stderr.write(`lab: ${error.message}\n`);
    return error.exitCode === 0 ? 0 : wrongUsage;
  }
  if (error instanceof Error) process.stderr.write(`lab: ${error.message}\n`);
  else process.stderr.write(`lab: ${String(error)}\n`);
  return 1;
}
