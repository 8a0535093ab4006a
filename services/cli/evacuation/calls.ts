/** Access to the coordinators for the commands about evacuations, which explain refusals in their own way. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { isUnknownCall } from "../../../src/cluster/rpc/client/leader-calls.ts";
import { type ExitCode, exitCodeOf, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

export async function withEvacuations(
  shell: Shell,
  options: CommonOptions,
  body: (coordinators: BatonClient) => Promise<ExitCode>,
): Promise<ExitCode> {
  try {
    return await withCoordinators(shell, options, body);
  } catch (error) {
    throw explained(error) ?? error;
  }
}

function explained(error: unknown): CommandFailed | undefined {
  if (isUnknownCall(error)) {
    const next = "upgrade all coordinators, or use the baton command of their version";
    return new CommandFailed(exitCodes.refused, "the coordinator's version can't carry out evacuations", next);
  }
  if (!(error instanceof CallFailed)) return undefined;
  // An option beyond its limit has the exit code of any other remap of an evacuation that is refused.
  if (error.code === "INVALID_ARGUMENT") return new CommandFailed(exitCodes.failed, error.message);
  const { next } = error.received.details;
  const hasFailed = exitCodeOf[error.code] === exitCodes.failed;
  return next === undefined
    ? undefined
    : new CommandFailed(hasFailed ? exitCodes.failed : exitCodes.refused, error.message, next);
}
