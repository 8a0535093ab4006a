/** Runs `baton remap`. An operator waits for its start, so the packages have it as one script (bundle/write.ts). */
import { registerRemap } from "./commands/remap.ts";
import { rootCommand } from "./root-command.ts";
import { runProcess } from "./run-process.ts";

export async function run(args: readonly string[]): Promise<never> {
  return await runProcess(async (host) => {
    const program = rootCommand();
    registerRemap(program, host);
    return program;
  }, args);
}
