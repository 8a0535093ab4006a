/** Tells the two kinds of an agent's configuration apart, without loading the code of either. */
import { hasSetting } from "../runtime/config.ts";

/** Whether the configuration is that of an agent with floating addresses and without a cluster. */
export function isStandalone(file: string, env: NodeJS.ProcessEnv = {}): boolean {
  return hasSetting(file, "floating") && !hasSetting(file, "coordinators") && env["BATON_COORDINATORS"] === undefined;
}
