/** Runs a driver's program: the request goes to its standard input, and the answer comes from its standard output. */
import { z } from "zod";
import {
  type DriverOutcome,
  type DriverRequest,
  type DriverVerb,
  driverVerbs,
} from "../../core/remap/edges/driver-contract.ts";
import { failureText, runProgram } from "../../runtime/program.ts";
import type { DriverSettings } from "./config.ts";
import type { Driver } from "./driver.ts";

export function driverProgram({ command, environment, timeoutMs, pollMs, callsPerMinute }: DriverSettings): Driver {
  const variables = Object.fromEntries(environment.map((text) => text.split(/=(.*)/s, 2)));
  return {
    pollMs,
    callsPerMinute,
    async call<Verb extends DriverVerb>(verb: Verb, request: DriverRequest<Verb>, signal: AbortSignal) {
      const input = `${JSON.stringify(request)}\n`;
      const run = await runProgram([...command, verb], { input, variables, timeoutMs, signal });
      if (run.end !== 0) return { failed: `the driver ${failureText(run)}` };
      return readAnswer(verb, run.stdout);
    },
  };
}

function readAnswer<Verb extends DriverVerb>(verb: Verb, text: string): DriverOutcome<Verb> {
  try {
    return driverVerbs[verb].answer.parse(JSON.parse(text.replace(/^\uFEFF/, ""))) as DriverOutcome<Verb>;
  } catch (error) {
    const cause = error instanceof z.ZodError ? "has none of the documented forms" : "is not JSON";
    return { failed: `the driver's answer to ${verb} ${cause}: ${JSON.stringify(text.trim().slice(0, 200))}` };
  }
}
