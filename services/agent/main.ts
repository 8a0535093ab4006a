/** The agent's process. It loads only the code that its configuration needs. */
import { isStandalone } from "../../src/agent/standalone.ts";
import { saveCompiledCode } from "../../src/runtime/compile-cache.ts";
import type { RunOptions } from "./run-options.ts";

export async function run(options: RunOptions): Promise<number> {
  const main = isStandalone(options.configFile, process.env)
    ? await import("./floating-main.ts")
    : await import("./cluster-main.ts");
  saveCompiledCode();
  return await main.run(options);
}
