/** Calls EC2 through the tool `aws`, which has the credentials. */
import type { z } from "zod";
import { failureText, type ProgramRun, runProgram } from "../../src/runtime/program.ts";
import { busyMs, Declined, refusal, type Surroundings } from "./driver.ts";

/** The coordinator ends a driver much earlier. */
const timeoutMs = 600_000;
/** A repetition by the tool could come after the coordinator has lost its lease. */
const variables = { AWS_MAX_ATTEMPTS: "1", AWS_PAGER: "" };

/** Any failure is a refusal, because reading changes nothing. */
export async function read<T>(args: readonly string[], form: z.ZodType<T>, around: Surroundings): Promise<T> {
  const run = await start(args, around);
  if (run.end !== 0) throw declined(run) ?? refusal(`aws ${failureText(run)}`);
  try {
    return form.parse(JSON.parse(run.stdout));
  } catch {
    throw refusal(`aws ec2 ${args[0]} has printed something unexpected: check its version`);
  }
}

/** Throws another error than {@link Declined} if the change may have happened. */
export async function change(args: readonly string[], around: Surroundings): Promise<{ accepted: true }> {
  const run = await start(args, around);
  if (run.end !== 0) throw declined(run) ?? new Error(`aws ${failureText(run)}`);
  return { accepted: true };
}

/** Debian 12's version of the tool does not read the variables for the endpoint. */
function start(args: readonly string[], { env, signal }: Surroundings): Promise<ProgramRun> {
  const endpoint = env["AWS_ENDPOINT_URL_EC2"] || env["AWS_ENDPOINT_URL"];
  const command = ["aws", "ec2", ...args, "--output", "json", ...(endpoint ? ["--endpoint-url", endpoint] : [])];
  return runProgram(command, { variables, timeoutMs, signal, ownGroup: false });
}

/** Returns undefined if a change may have happened. */
function declined(run: ProgramRun): Declined | undefined {
  const [, code, operation] =
    /An error occurred \(([A-Za-z][\w.]*)\)(?: when calling the (\w+))?/.exec(run.stderr) ?? [];
  if (code === undefined || /Internal|Unavailable|Timeout/.test(code)) return undefined;
  if (/^(RequestLimitExceeded|Throttling)/.test(code)) return new Declined({ retryAfterMs: busyMs });
  if (code === "UnauthorizedOperation" && operation !== undefined)
    return refusal(`AWS has denied the call (${code}): give the control hosts the permission ec2:${operation}`);
  return refusal(`aws ${failureText(run)}`);
}
