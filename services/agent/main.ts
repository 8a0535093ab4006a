/** The agent's process. It loads only the code that its configuration needs. */
import { isStandalone } from "../../src/agent/standalone.ts";
import { saveCompiledCode } from "../../src/runtime/compile-cache.ts";
import { hasSetting } from "../../src/runtime/config.ts";
import type { RunOptions } from "./run-options.ts";

export async function run(options: RunOptions): Promise<number> {
  const main = await load(options);
  saveCompiledCode();
  return await main.run(options);
}

function load({ configFile }: RunOptions): Promise<{ run: typeof run }> {
  if (hasSetting(configFile, "kubernetes")) return import("./kubernetes-main.ts");
  return isStandalone(configFile, process.env) ? import("./floating-main.ts") : import("./cluster-main.ts");
}
