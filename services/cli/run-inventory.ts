/** Runs the commands that only ask a coordinator. Scripts call them often, so the packages have them as one script (bundle/write.ts). */
import type { Command } from "commander";
import type { Host } from "./command.ts";
import { rootCommand } from "./root-command.ts";
import { runProcess } from "./run-process.ts";

/** bin/baton lists the same names. */
const loaders: Readonly<Record<string, () => Promise<(program: Command, host: Host) => void>>> = {
  addresses: async () => (await import("./commands/addresses.ts")).registerAddresses,
  cluster: async () => (await import("./commands/cluster.ts")).registerCluster,
  evacuations: async () => (await import("./commands/evacuations.ts")).registerEvacuations,
  gateways: async () => (await import("./commands/gateways.ts")).registerGateways,
  instances: async () => (await import("./commands/instances.ts")).registerInstances,
  remaps: async () => (await import("./commands/remaps.ts")).registerRemaps,
};

export async function run(args: readonly string[]): Promise<never> {
  return await runProcess(async (host, name = "") => {
    const program = rootCommand();
    (await loaders[name]?.())?.(program, host);
    return program;
  }, args);
}
