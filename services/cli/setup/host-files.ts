/** Where `baton init` and `baton join` write configurations and identities, and how the services start. */

import { spawnSync } from "node:child_process";
import {
  accessSync,
  chmodSync,
  chownSync,
  constants,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { parseDocument } from "yaml";
import { isStandalone } from "../../../src/agent/standalone.ts";
import { type IdentityContent, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import type { NatsTls } from "../../../src/cluster/authority/nats-configuration.ts";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { configFile, type HostFiles, hostFiles, systemFiles } from "../../../src/runtime/host-paths.ts";
import { type DraftedService, type DraftOptions, draftConfig } from "../config/draft.ts";
import type { HostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import { untilStarted, type Waiter } from "./unit-start.ts";

export { configFile, type HostFiles, hostFiles };

/** Checked before a token is used up. */
export function prepareFiles(files: HostFiles): void {
  for (const path of [files.configuration, files.state, files.run, dirname(files.natsPid)])
    prepareDirectory(path, path === files.state ? 0o700 : 0o755);
}

/** Throws if the service has a configuration that can't be read or replaced. It may be a link into another directory. */
export function checkConfigFile(files: HostFiles, service: NodeRole): void {
  const file = configFile(files, service);
  if (!existsSync(file)) return;
  readConfigDocument(file);
  prepareDirectory(dirname(realpathSync(file)), 0o755);
}

function prepareDirectory(path: string, mode: number): void {
  try {
    mkdirSync(path, { recursive: true, mode });
    accessSync(path, constants.W_OK);
  } catch (error) {
    const cause = error instanceof Error && "code" in error ? String(error.code) : "unknown error";
    const next = cause === "EROFS" ? "make that file system writable" : "run this command as root";
    throw new CommandFailed(exitCodes.failed, `can't write to ${path} (${cause})`, next);
  }
}

export function authorityFileOf(files: HostFiles): string {
  return join(files.state, "identity", "authority.json");
}

/** Whether the service has a configuration for a cluster. */
export function isConfigured(files: HostFiles, service: NodeRole): boolean {
  const file = configFile(files, service);
  return existsSync(file) && !isStandalone(file);
}

/** Undefined: the service has no configuration for a cluster yet. */
export function configuredName(files: HostFiles, service: NodeRole): string | undefined {
  if (!isConfigured(files, service)) return undefined;
  return String(readConfigDocument(configFile(files, service)).get("name"));
}

/** The configuration that `baton config` drafts. Throws if the host's network does not allow the service. */
export function draftedText(service: DraftedService, facts: HostFacts, options: DraftOptions): string {
  const draft = draftConfig(service, facts, options);
  if (draft.ok) return draft.text;
  throw new CommandFailed(exitCodes.failed, draft.message, draft.next);
}

export interface ServiceFiles {
  readonly identity: IdentityContent;
  /** The configuration, if the service has none yet. */
  readonly draft: string;
  /** Settings that replace those of the draft. */
  readonly settings: object;
  /** Settings that an existing configuration gets too. */
  readonly added?: object;
}

/**
 * Writes the identity and the configuration that names it. An existing configuration keeps its settings and comments. That
 * of an agent without a cluster gets the settings that it lacks, and the name in the identity.
 */
export function writeService(files: HostFiles, service: NodeRole, parts: ServiceFiles): void {
  const { identity, draft, settings, added = {} } = parts;
  const secret = join(files.state, "identity", `${service}.json`);
  writeSecretFile(secret, `${JSON.stringify(identity, undefined, 2)}\n`);
  const file = configFile(files, service);
  const drafted = parseDocument(draft);
  for (const [key, value] of Object.entries({ ...settings, ...directoriesOf(files, service) })) drafted.set(key, value);
  const document = existsSync(file) ? readConfigDocument(file) : drafted;
  if (isStandalone(file)) {
    for (const [key, value] of Object.entries(drafted.toJS())) if (!document.has(key)) document.set(key, value);
    document.set("name", identity.name);
  }
  for (const [key, value] of Object.entries({ identity: secret, ...added })) document.set(key, value);
  writeConfigDocument(file, document);
}

/** The drafts have the directories of the system. */
export function directoriesOf(files: HostFiles, service: NodeRole): object {
  if (files === systemFiles || service === "coordinator") return {};
  return { [service === "tracker" ? "dataDirectory" : "stateDirectory"]: join(files.state, service) };
}

/** The files that nats-server's configuration names, and the setting with which a coordinator keeps them current. */
export function natsFiles(files: HostFiles): {
  readonly tls: NatsTls;
  readonly setting: { readonly natsUsersFile: string; readonly natsPidFile: string };
} {
  const at = (name: string): string => join(files.configuration, name);
  return {
    tls: { certificateFile: at("nats.pem"), keyFile: at("nats.key") },
    setting: { natsUsersFile: at("nats-users.conf"), natsPidFile: files.natsPid },
  };
}

export interface Started {
  /** Units that systemd has started. */
  readonly units: readonly string[];
  /** Commands for the others. */
  readonly commands: readonly string[];
}

const systemdDirectory = "/run/systemd/system";
const unitDirectory = "/etc/systemd/system";

/**
 * Changes of the units for a host with certificates. Only root can read the keys, so the services run as root, but without
 * its capabilities. The coordinator may send nats-server a signal.
 */
const unitChanges: Readonly<Record<string, readonly string[]>> = {
  nats: ["DynamicUser=no", "RuntimeDirectory=baton-nats"],
  tracker: ["DynamicUser=no", "ReadWritePaths=/var/lib/baton"],
  coordinator: ["DynamicUser=no", "ReadWritePaths=/var/lib/baton /etc/baton", "CapabilityBoundingSet=CAP_KILL"],
};

/** Starts each service whose unit is installed. `commands`: how to start each service without systemd. */
export function startServices(files: HostFiles, commands: Readonly<Record<string, string>>): Started {
  const names = Object.keys(commands);
  const hasSystemd = files === systemFiles && existsSync(systemdDirectory);
  const installed = hasSystemd ? names.filter((name) => systemctl("cat", `baton-${name}`)) : [];
  for (const name of installed) changeUnit(name);
  if (installed.length > 0) systemctl("daemon-reload");
  const started = installed.filter((name) => {
    systemctl("enable", `baton-${name}`);
    return systemctl("restart", `baton-${name}`);
  });
  const others = names.filter((name) => !started.includes(name)).map((name) => commands[name] ?? "");
  return { units: started.map((name) => `baton-${name}`), commands: others };
}

/** Restarts those of the services that systemd runs, and returns them. */
export function restartRunning(files: HostFiles, services: readonly NodeRole[]): readonly NodeRole[] {
  if (files !== systemFiles || !existsSync(systemdDirectory)) return [];
  return services.filter((name) => systemctl("is-active", `baton-${name}`) && systemctl("restart", `baton-${name}`));
}

/** Lines of the journal that explain a failed start. */
const journalLinesMax = 12;

/**
 * Enables and restarts the agent, and returns when it has written its rules. Returns false if systemd has no unit for it.
 * @throws CommandFailed with the agent's last messages
 */
export async function restartAgent(
  shell: Waiter & { readonly terminal: Terminal },
  files: HostFiles,
): Promise<boolean> {
  if (files !== systemFiles || !existsSync(systemdDirectory) || !systemctl("cat", "baton-agent")) return false;
  const since = `@${Date.now() / 1000}`;
  const show = (): string =>
    spawnSync("systemctl", ["show", "--property=SubState,InvocationID", "baton-agent"], { encoding: "utf8" }).stdout ??
    "";
  const onSlow = (): void => shell.terminal.note("The agent is still starting.");
  for (const verb of ["enable", "restart"]) {
    const { status, stderr } = spawnSync("systemctl", [verb, "baton-agent"], { encoding: "utf8" });
    if (status === 0 || (verb === "restart" && (await untilStarted(shell, show, onSlow)))) continue;
    spawnSync("journalctl", ["--sync"]);
    const options = [`--since=${since}`, `--lines=${journalLinesMax}`, "--output=cat", "--quiet"];
    const journal = spawnSync("journalctl", ["--unit=baton-agent", ...options], { encoding: "utf8" }).stdout ?? "";
    throw new CommandFailed(
      exitCodes.failed,
      `${configFile(files, "agent")} is written, but the agent has not started. ${stderr.split("\n")[0]}\n${journal}`.trim(),
      "remove the cause, and run: systemctl enable --now baton-agent",
    );
  }
  return true;
}

/** Stops the agent and the units that it has started for good, if systemd runs them. */
export function stopAgent(files: HostFiles): void {
  if (files !== systemFiles || !existsSync(systemdDirectory)) return;
  systemctl("disable", "--now", "baton-agent", "baton-agent-gate");
  // The gate stays active after a gateway has stopped, and so do the gateway's rules.
  if (!systemctl("is-active", "baton-gateway", "baton-gateway-gate")) systemctl("stop", "baton-keep-rules");
}

/**
 * Lets the nats-server that this host already runs read its key, and write its process id where the coordinator reads it.
 * Debian's service runs as the user `nats`.
 */
export function admitNatsServer(files: HostFiles, keyFile: string): void {
  if (files !== systemFiles) return;
  const group = /^nats:[^:]*:(\d+):/m.exec(readFileSync("/etc/group", "utf8"))?.[1];
  if (group !== undefined) {
    chownSync(keyFile, 0, Number(group));
    chmodSync(keyFile, 0o640);
  }
  if (!existsSync(systemdDirectory)) return;
  if (systemctl("cat", "baton-nats")) changeUnit("nats");
  // systemd deletes the directory when either service stops, so only the one that has the store may name it.
  if (systemctl("cat", "nats-server") && !systemctl("is-active", "baton-nats")) {
    const directory = join(unitDirectory, "nats-server.service.d");
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, "baton.conf"), "[Service]\nRuntimeDirectory=baton-nats\n");
  }
  systemctl("daemon-reload");
}

function changeUnit(name: string): void {
  const changes = unitChanges[name];
  if (changes === undefined) return;
  const directory = join(unitDirectory, `baton-${name}.service.d`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "identity.conf"), `${["[Service]", ...changes].join("\n")}\n`);
}

function systemctl(...args: readonly string[]): boolean {
  return spawnSync("systemctl", [...args], { stdio: "ignore" }).status === 0;
}
