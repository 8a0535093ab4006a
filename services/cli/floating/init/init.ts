/** `baton floating init`: adds keepalived's addresses for planned drains, with the ports that are safe to keep. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { portsPerAddressMax } from "../../../../src/core/flow/port.ts";
import { entryOf } from "../../../../src/floating/draining.ts";
import { findObstacles } from "../../../../src/floating/handover/obstacles.ts";
import { findKeepalived } from "../../../../src/floating/keepalived/host-source.ts";
import { FloatingKernelReader } from "../../../../src/floating/kernel-reader.ts";
import { readPortUses } from "../../../../src/floating/ports/port-uses.ts";
import { type ExitCode, exitCodes } from "../../exit-code.ts";
import { CommandFailed } from "../../failure.ts";
import type { Shell } from "../../shell.ts";
import { readShutdownLimit } from "../../shutdown/units.ts";
import { type AddOptions, carryOut, planAddition } from "../addition.ts";
import { defaultStateDirectory } from "../edit.ts";
import { agentFile, readFloating } from "../host-config.ts";
import { givenPortArguments } from "../ports.ts";
import { chooseOptions, type InitPortOptions } from "./choice.ts";
import { readProposals, writeProposals } from "./proposals.ts";
import { describePorts, portLines, portsJson } from "./view.ts";

export type InitOptions = AddOptions & InitPortOptions & { readonly yes?: true };

const shutdownOffer = "To drain before each reboot and shutdown too: baton drain-at-shutdown 5m";

export async function init(shell: Shell, address: IpAddress | undefined, given: InitOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const config = await readFloating(given);
  const hasOtherMover = address !== undefined && findKeepalived(given).length === 0;
  const options: InitOptions = hasOtherMover ? given : { ...given, from: "keepalived" };
  using kernelReader = new FloatingKernelReader();
  const usesOf = readPortUses(kernelReader);
  const proposals = readProposals(options);
  const addition = await planAddition({ terminal, kernelReader, config }, address, options, {
    portOptionsOf(entry) {
      const last = entryOf(entry.address, config?.served ?? []) && proposals.get(entry.address);
      const choice = chooseOptions(entry, last, usesOf(entry.address), options);
      expectRoom(entry.address, choice.options.ports?.length ?? 0);
      proposals.set(entry.address, choice.proposal);
      return choice.options;
    },
    name: "init",
    argumentsAtPeer: () => [
      ...givenPortArguments(options),
      ...(options.include ? [`--include ${options.include}`] : []),
    ],
  });
  const ports = addition.entries.map((entry) => describePorts(entry, usesOf(entry.address)));
  if (!options.json) terminal.lines(portLines(ports));
  const settings = { stateDirectory: defaultStateDirectory(options), ...config, served: addition.floating };
  for (const { found, next } of findObstacles(kernelReader, settings))
    terminal.note(`warning: ${found}\nnext: ${next}`);
  if (!options.dryRun && addition.changed && !(await isConfirmed(shell, options))) {
    terminal.note("Nothing was changed.");
    return exitCodes.failed;
  }
  const offersShutdown = options.drainAtShutdown === undefined && readShutdownLimit() === "off";
  return await carryOut(shell, addition, options, {
    json: { ports: portsJson(ports) },
    remarks: offersShutdown ? [shutdownOffer] : [],
    onWritten: () => writeProposals(options, proposals),
  });
}

function expectRoom(address: IpAddress, count: number): void {
  if (count <= portsPerAddressMax) return;
  throw new CommandFailed(
    exitCodes.refused,
    `${address} would have ${count} ports and ranges, and the limit is ${portsPerAddressMax}`,
    "name wider ranges, like --include tcp/8000-8999",
  );
}

async function isConfirmed({ terminal, signal }: Shell, options: InitOptions): Promise<boolean> {
  if (options.yes) return true;
  if (terminal.interactive && !options.json)
    return await terminal.confirm(`Write this to ${agentFile(options)}?`, signal);
  throw new CommandFailed(
    exitCodes.wrongUsage,
    "nothing was changed, because the command can't ask you here",
    "add --yes",
  );
}
