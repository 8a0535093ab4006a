/** Converts every exception of a command into an error message and an exit code. */
import type { CallFailed } from "../../src/cluster/rpc/client/failover.ts";
import { withOptionNames } from "../../src/core/api/option-names.ts";
import { type ExitCode, exitCodeOf, exitCodes } from "./exit-code.ts";

export interface Failure {
  readonly exitCode: ExitCode;
  /** For standard error. */
  readonly lines: readonly string[];
}

/** A command failed for a reason other than an error from the cluster. */
export class CommandFailed extends Error {
  readonly exitCode: ExitCode;
  readonly next: string | undefined;

  constructor(exitCode: ExitCode, message: string, next?: string) {
    super(message);
    this.exitCode = exitCode;
    this.next = next;
  }
}

export function explainFailure(error: unknown): Failure {
  if (error instanceof CommandFailed) return failure(error.exitCode, error.message, error.next);
  if (isCallFailed(error)) return explainCall(error);
  return failure(exitCodes.failed, error instanceof Error ? error.message : String(error));
}

function explainCall({ received, unreachable }: CallFailed): Failure {
  if (unreachable)
    return failure(exitCodes.unreachable, received.message, received.code === "NOT_LEADER" ? leaderless : noAnswer);
  if (received.details["outcome"] === "unknown")
    return failure(exitCodes.failed, `${received.message} (${received.code})`);
  if (!received.stated)
    return failure(exitCodes.failed, `the coordinator returned an unexpected error: ${received.message}`);
  const exitCode = exitCodeOf[received.code];
  const verb = exitCode === exitCodes.refused ? "refused" : "failed";
  return failure(
    exitCode,
    `${verb} (${received.code}): ${received.message}`,
    received.cause === "revoked" ? revoked : undefined,
  );
}

const revoked =
  "this host or user was removed from the cluster. To admit it again, run  baton nodes add NAME  or  baton users add NAME  on a control host";
const noAnswer = "check that a coordinator runs there, or set other endpoints with --endpoint or BATON_ENDPOINT";
const leaderless = "check that the coordinators can reach NATS (see /readyz of each), then try again";

export function isRefusal(error: unknown, code: CallFailed["code"]): boolean {
  return isCallFailed(error) && error.code === code;
}

/** Checks the shape instead of the class: importing the class would load gRPC for commands that make no calls. */
function isCallFailed(error: unknown): error is CallFailed {
  return error instanceof Error && "received" in error && "unreachable" in error;
}

function failure(exitCode: ExitCode, message: string, next?: string): Failure {
  return { exitCode, lines: [`baton: ${withOptionNames(message)}`, ...(next === undefined ? [] : [`next: ${next}`])] };
}
