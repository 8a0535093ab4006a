/** The agent's process. It loads only the code that its configuration needs. */
import { hasSetting } from "../../src/runtime/config.ts";
import type { RunOptions } from "./run-options.ts";

export async function run(options: RunOptions): Promise<number> {
  const main = hasSetting(options.configFile, "floating")
    ? await import("./floating-main.ts")
    : await import("./cluster-main.ts");
  return await main.run(options);
}
