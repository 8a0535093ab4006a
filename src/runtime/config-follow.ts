/** Follows a configuration file while its service runs. */
import { statSync } from "node:fs";
import type { z } from "zod";
import { systemClock } from "./clock.ts";
import { type LoadedConfig, loadConfig } from "./config.ts";
import { nextPulse } from "./pulse.ts";
import { sleep } from "./retry.ts";

/** Unlike inotify, polling also notices a replaced symbolic link or directory. */
const pollMs = 1_000;
/** A file that has just changed may be incomplete. */
const settlingMs = 250;

/** Yields the present content, and then each change. Throws the abort reason. */
export async function* followConfig<T>(
  schema: z.ZodType<T>,
  file: string,
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): AsyncGenerator<LoadedConfig<T>, never> {
  let read: string | undefined;
  for (;;) {
    const version = versionOf(file);
    await (version === read ? nextPulse(systemClock, pollMs, signal) : sleep(settlingMs, signal));
    if (version === read || version !== versionOf(file)) continue;
    read = version;
    yield loadConfig(schema, file, env);
  }
}

/** Undefined for a pipe, which can be read only once. */
function versionOf(file: string): string | undefined {
  try {
    const stats = statSync(file, { bigint: true });
    return stats.isFile() ? `${stats.ino} ${stats.size} ${stats.ctimeNs}` : undefined;
  } catch (error) {
    return String(error);
  }
}
