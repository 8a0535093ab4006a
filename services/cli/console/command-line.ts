/** What the console gets from the command line: its parser of options and its texts for failures. */
import { Command, CommanderError } from "commander";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import type { Fault } from "../../console/model/tables.ts";
import { explainFailure } from "../failure.ts";
import { addPolicyOptions, type PolicyOptions, policyOf, portOption, steerOption } from "../policy-options.ts";

/** The parser of `baton remap` reads the options, so the command that a dialog shows does what the dialog does. */
export function parsePolicy(options: readonly string[]): Partial<RemapPolicy> {
  const command = addPolicyOptions(new Command()).addOption(portOption()).addOption(steerOption());
  command
    .helpOption(false)
    .exitOverride()
    .configureOutput({ writeErr: () => undefined });
  try {
    return policyOf(command.parse(options, { from: "user" }).opts<PolicyOptions>());
  } catch (error) {
    throw error instanceof CommanderError ? new Error(error.message.replace(/^error: /, "")) : error;
  }
}

export function faultOf(error: unknown): Fault {
  if (error instanceof Error && error.name === "TimeoutError")
    return { message: "no leading coordinator has answered in time" };
  const [message = "", next] = explainFailure(error).lines.map((line) => line.replace(/^\w+: /, ""));
  return { message, ...(next !== undefined && { next }), ...(error instanceof CallFailed && { code: error.code }) };
}
