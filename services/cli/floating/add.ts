/** `baton floating add` */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { allPorts } from "../../../src/core/flow/port-range.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { fixProposals } from "../../../src/floating/ports/proposals.ts";
import type { ExitCode } from "../exit-code.ts";
import type { Shell } from "../shell.ts";
import { type AddOptions, carryOut, planAddition } from "./addition.ts";
import { agentFile, readFloating } from "./host-config.ts";
import { portArguments } from "./ports.ts";

const riskOfAllMoves = [
  "baton follows every move: after a failover, old clients stay at a server that may be faulty or no longer the primary.",
  "To keep connections only in a drain, add --keep planned, or use baton floating init.",
];

export async function add(shell: Shell, address: IpAddress | undefined, options: AddOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  using kernelReader = new FloatingKernelReader();
  const addition = await planAddition({ terminal: shell.terminal, kernelReader, config }, address, options, {
    name: "add",
    portOptionsOf: () => options,
    argumentsAtPeer: (entry) => portArguments(entry, options),
  });
  const followsAllByDefault = options.keep === undefined && addition.entries.some(({ keep }) => keep !== "planned");
  const notes = followsAllByDefault ? [...addition.notes, ...riskOfAllMoves] : addition.notes;
  return await carryOut(shell, { ...addition, notes }, options, {
    json: address && !options.dryRun ? { added: address } : {},
    onWritten() {
      const isWholeList = options.ports !== undefined || options.except?.includes(allPorts);
      if (isWholeList)
        fixProposals(
          agentFile(options),
          addition.entries.map((entry) => entry.address),
        );
    },
  });
}
