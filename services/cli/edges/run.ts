/** `baton edges run`: one call of a driver that comes with baton. */
import { text } from "node:stream/consumers";
import { z } from "zod";
import {
  type DriverAnswer,
  type DriverVerb,
  driverVerbs,
  type ShippedDriver,
} from "../../../src/core/remap/edges/driver-contract.ts";
import { aws } from "../../drivers/aws.ts";
import { Declined, type ShippedProgram } from "../../drivers/driver.ts";
import { hetzner } from "../../drivers/hetzner.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";

const programs: Readonly<Record<ShippedDriver, ShippedProgram>> = { aws, hetzner };

export async function runDriver(shell: Shell, name: string, verb: string): Promise<ExitCode> {
  const program = Object.entries(programs).find(([known]) => known === name)?.[1];
  if (program === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `unknown driver ${name}`,
      `use ${Object.keys(programs).join(" or ")}`,
    );
  if (verb !== "locate" && verb !== "move")
    throw new CommandFailed(exitCodes.wrongUsage, `unknown verb ${verb}`, "use locate or move");
  shell.terminal.write(`${JSON.stringify(await answer(shell, program, verb, await text(process.stdin)))}\n`);
  return exitCodes.done;
}

async function answer(
  shell: Shell,
  program: ShippedProgram,
  verb: DriverVerb,
  input: string,
): Promise<DriverAnswer<DriverVerb>> {
  try {
    if (verb === "locate") return await program.locate(request(driverVerbs.locate.request, input), shell);
    return await program.move(request(driverVerbs.move.request, input), shell);
  } catch (error) {
    if (error instanceof Declined) return error.answer;
    if (error instanceof CommandFailed || !(error instanceof Error)) throw error;
    throw new CommandFailed(exitCodes.failed, error.message);
  }
}

function request<T>(form: z.ZodType<T>, input: string): T {
  try {
    return form.parse(JSON.parse(input));
  } catch (error) {
    const cause = error instanceof z.ZodError ? z.prettifyError(error) : "it is not JSON";
    throw new CommandFailed(exitCodes.wrongUsage, `the request on standard input is not valid: ${cause}`);
  }
}
