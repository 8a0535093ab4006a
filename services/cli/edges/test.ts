/** `baton edges test`: runs a driver as this host's coordinator would, and checks its answers. */
import { existsSync } from "node:fs";
import { z } from "zod";
import { driverSettings, edgesField } from "../../../src/coordinator/edges/config.ts";
import { driverProgram } from "../../../src/coordinator/edges/driver-program.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { paint } from "../render/text.ts";
import type { Shell } from "../shell.ts";
import { checkContract } from "./contract.ts";
import type { Instance } from "./instances.ts";
import { coordinatorSettings, runWithSettings } from "./unit.ts";

export interface TestOptions {
  readonly json?: true;
  readonly config?: string;
  readonly to?: IpAddress;
}

const usualFile = "/etc/baton/coordinator.yaml";
const settingsForm = z.looseObject({ edges: edgesField, listen: z.array(z.string()).catch([]) });
const askMs = 10_000;

export async function testDriver(
  { terminal, clock, signal, env }: Shell,
  edge: string,
  address: IpAddress | undefined,
  { json, config, to }: TestOptions,
): Promise<ExitCode> {
  if (to !== undefined && address === undefined)
    throw new CommandFailed(exitCodes.wrongUsage, "--to needs an address", "name a spare one after the driver");
  const unit = config === undefined ? coordinatorSettings(env) : undefined;
  if (unit !== undefined) {
    if (!json) terminal.note("The driver runs with the rights and the environment of baton-coordinator.service.");
    const options = [...(json ? ["--json"] : []), ...(to === undefined ? [] : ["--to", to])];
    return await runWithSettings(unit, [
      "edges",
      "test",
      edge,
      ...(address === undefined ? [] : [address]),
      ...options,
    ]);
  }
  const { edges, listen } = readSettings(config);
  const drivers = driverSettings(edges);
  const settings = drivers.get(edge);
  if (settings === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `there is no driver ${edge}; known: ${[...drivers.keys()].join(", ")}`,
      `add it to edges in ${config ?? usualFile}`,
    );
  let failed = 0;
  const instances = address === undefined ? [] : await instancesAt(listen, clock.timeout(askMs, signal));
  const driver = driverProgram(settings);
  for await (const result of checkContract({ edge, driver, address, to, instances, clock, signal })) {
    if (!result.ok) failed++;
    const passed = result.warning ? paint("warn  ", "yellow") : paint("ok    ", "green");
    const verdict = result.ok ? passed : paint("FAILED", "red");
    if (json) terminal.json({ ...result });
    else terminal.lines([[verdict, `  ${result.check}: ${result.found}`]]);
  }
  if (address === undefined && !json) terminal.note("Name an address of the provider to check the credentials, too.");
  return failed === 0 ? exitCodes.done : exitCodes.failed;
}

/** Asks the coordinator at its socket. The driver can be tested before that one runs. */
async function instancesAt(listen: readonly string[], signal: AbortSignal): Promise<readonly Instance[]> {
  const socket = listen.find((endpoint) => endpoint.startsWith("unix:"));
  if (socket === undefined || !existsSync(socket.slice("unix:".length))) return [];
  const { BatonClient } = await import("../../../src/cluster/rpc/client/baton-client.ts");
  using coordinator = new BatonClient(socket, { signal });
  return await coordinator.listInstances().catch(() => []);
}

function readSettings(named: string | undefined): z.output<typeof settingsForm> {
  if (named === undefined && !existsSync(usualFile)) return settingsForm.parse({});
  const loaded = loadConfig(settingsForm, named ?? usualFile, {});
  if (loaded.ok) return loaded.value;
  throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"));
}
