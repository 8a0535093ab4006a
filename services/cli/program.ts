/** Builds the tree of commands, or the branch that one command needs. */
import type { Command } from "commander";
import type { CommandName } from "./catalogue.ts";
import type { Host } from "./command.ts";
import { registerLab } from "./commands/lab.ts";
import { registerServices } from "./commands/services.ts";
import { rootCommand } from "./root-command.ts";
import type { ProgramOf } from "./run-program.ts";
import { services } from "./services.ts";

type Load = () => Promise<(program: Command, host: Host) => void>;

const drain: Load = async () => (await import("./commands/drain.ts")).registerDrain;
const backup: Load = async () => (await import("./commands/backup.ts")).registerBackup;

/** In the order of the catalogue. */
const loaders: Readonly<Record<CommandName, Load>> = {
  drain,
  resume: drain,
  status: async () => (await import("./commands/status.ts")).registerStatus,
  console: async () => (await import("./commands/console.ts")).registerConsole,
  addresses: async () => (await import("./commands/addresses.ts")).registerAddresses,
  instances: async () => (await import("./commands/instances.ts")).registerInstances,
  gateways: async () => (await import("./commands/gateways.ts")).registerGateways,
  remap: async () => (await import("./commands/remap.ts")).registerRemap,
  evacuate: async () => (await import("./commands/evacuate.ts")).registerEvacuate,
  remaps: async () => (await import("./commands/remaps.ts")).registerRemaps,
  evacuations: async () => (await import("./commands/evacuations.ts")).registerEvacuations,
  edges: async () => (await import("./commands/edges.ts")).registerEdges,
  rehearse: async () => (await import("./commands/rehearse.ts")).registerRehearse,
  floating: async () => (await import("./commands/floating.ts")).registerFloating,
  "drain-at-shutdown": async () => (await import("./commands/drain-at-shutdown.ts")).registerDrainAtShutdown,
  flows: async () => (await import("./commands/flows.ts")).registerFlows,
  cluster: async () => (await import("./commands/cluster.ts")).registerCluster,
  init: async () => (await import("./commands/init.ts")).registerInit,
  join: async () => (await import("./commands/join.ts")).registerJoin,
  hosting: async () => (await import("./commands/hosting.ts")).registerHosting,
  nodes: async () => (await import("./commands/nodes.ts")).registerNodes,
  users: async () => (await import("./commands/users.ts")).registerUsers,
  subscriptions: async () => (await import("./commands/subscriptions.ts")).registerSubscriptions,
  gossip: async () => (await import("./commands/gossip.ts")).registerGossip,
  backup,
  restore: backup,
  reconnect: backup,
  doctor: async () => (await import("./commands/doctor.ts")).registerDoctor,
  config: async () => (await import("./commands/config.ts")).registerConfig,
  completion: async () => (await import("./commands/completion.ts")).registerCompletion,
};

export async function buildProgram(host: Host): Promise<Command> {
  const program = rootCommand();
  const registers = await Promise.all([...new Set(Object.values(loaders))].map((load) => load()));
  for (const register of registers) register(program, host);
  registerServices(program, host);
  registerLab(program);
  return program;
}

/** Only the named command. Completion, `help` and the answer to an unknown name need all of them. */
export const programFor: ProgramOf = async (host, name = "") => {
  const load = Object.entries(loaders).find(([known]) => known === name && name !== "completion")?.[1];
  if (load === undefined && !services.some((service) => service.name === name)) return await buildProgram(host);
  const program = rootCommand();
  const register = load === undefined ? registerServices : await load();
  register(program, host);
  return program;
};
