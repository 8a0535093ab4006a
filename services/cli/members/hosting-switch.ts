/** `baton hosting`: changes the configuration of this host's agent, and waits for the effect in the cluster. */
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { logCommand } from "../../../src/core/api/log-command.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import { counted } from "../../../src/core/api/units.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import {
  configFile,
  type HostFiles,
  hostFiles,
  isConfigured,
  restartAgent,
  restartRunning,
} from "../setup/host-files.ts";
import { writeAgentHosting } from "../setup/hosting.ts";
import type { Shell } from "../shell.ts";
import { actAsMember } from "./host-identity.ts";
import { readStatus, shardsAt, untilHandedOver } from "./shard-handover.ts";

export interface HostingOptions {
  readonly json?: true;
  readonly directory?: string;
}

interface Instance {
  readonly name: string;
  readonly files: HostFiles;
  readonly isClosed: boolean;
  /** Of the coordinators. */
  readonly endpoints: readonly string[];
}

interface Outcome {
  readonly text: string;
  /** The command of an agent that the operator must restart. */
  readonly toRestart?: string;
}

const pollMs = 500;
const joinMaxMs = 60_000;

export async function switchHosting(shell: Shell, isOn: boolean, options: HostingOptions): Promise<ExitCode> {
  const instance = ownInstance(options.directory);
  const status = await readStatus(shell, instance.endpoints);
  const { text, toRestart = null } = await (isOn ? turnOn : turnOff)(shell, instance, status);
  if (options.json) shell.terminal.json({ name: instance.name, hosting: isOn, toRestart });
  else shell.terminal.lines([[text]]);
  return exitCodes.done;
}

function ownInstance(directory: string | undefined): Instance {
  const files = hostFiles(directory);
  if (!isConfigured(files, "agent"))
    throw new CommandFailed(
      exitCodes.refused,
      "this host is no instance of a cluster",
      "run the command on the instance, and with --directory if `baton join` had it",
    );
  const loaded = loadConfig(agentConfigSchema, configFile(files, "agent"), {});
  if (!loaded.ok) throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"));
  const { name, hosting } = loaded.value;
  const endpoints = actAsMember(hostSettings(directory), []);
  if (endpoints.length === 0)
    throw new CommandFailed(exitCodes.failed, "can't read the agent's certificate", "run this command as root");
  return { name, files, endpoints, isClosed: hosting.readiness === "closed" };
}

/** Includes agents that start a tracker when they get a shard. */
function trackersIn({ services }: ControlStatus): readonly string[] {
  return services.filter(({ role, state }) => role !== "coordinator" && state === "ready").map(({ name }) => name);
}

async function turnOn(shell: Shell, instance: Instance, status: ControlStatus): Promise<Outcome> {
  const { name, files, isClosed } = instance;
  const file = configFile(files, "agent");
  const before = readConfigDocument(file);
  writeAgentHosting(files, true);
  const done = { text: `Hosting is on for ${name}. To see its shards: baton cluster members` };
  if (trackersIn(status).includes(name) && !isClosed) return done;
  const isRestarted = await restartAgent(shell, files).catch((error: unknown) => {
    if (!(error instanceof CommandFailed)) throw error;
    writeConfigDocument(file, before);
    restartRunning(files, ["agent"]);
    throw new CommandFailed(error.exitCode, error.message, "the file is restored: remove the cause, and try again");
  });
  const toRestart = `baton agent --config ${file}`;
  if (!isRestarted) return { text: `${name} hosts shards once you restart its agent: ${toRestart}`, toRestart };
  await untilMember(shell, instance);
  return done;
}

async function untilMember(shell: Shell, { name, endpoints }: Instance): Promise<void> {
  const { clock, signal } = shell;
  const endMs = clock.monotonicMs() + joinMaxMs;
  for (; clock.monotonicMs() < endMs; await clock.sleep(pollMs, signal))
    if (trackersIn(await readStatus(shell, endpoints)).includes(name)) return;
  throw new CommandFailed(
    exitCodes.failed,
    `hosting is configured, but the coordinator does not hear ${name} in the gossip`,
    `open the ports of docs/requirements.md between the hosts, and read the agent's log:  ${logCommand("agent")}`,
  );
}

/** The running agent notices the changed file, and drains. Its restart only closes the gossip port. */
async function turnOff(shell: Shell, { name, files, endpoints }: Instance, status: ControlStatus): Promise<Outcome> {
  const trackers = trackersIn(status);
  const shards = shardsAt(status, name);
  if (shards > 0 && trackers.every((tracker) => tracker === name))
    throw new CommandFailed(
      exitCodes.refused,
      `no other member can take the ${counted(shards, "shard")} of ${name}`,
      "start a tracker, or run  baton hosting on  on another instance",
    );
  writeAgentHosting(files, false);
  if (shards > 0) await untilHandedOver(shell, endpoints, name);
  if (trackers.includes(name)) restartRunning(files, ["agent"]);
  return { text: `Hosting is off for ${name}. It has no shards.` };
}
