/** The agent's configuration file as a source of floating addresses. */
import { statSync } from "node:fs";
import type { z } from "zod";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { loadConfig } from "../../runtime/config.ts";
import { sleep } from "../../runtime/retry.ts";
import type { AddressSource } from "./source.ts";

/** Unlike inotify, polling also notices a replaced symbolic link or directory. */
const pollMs = 1_000;
/** A file that has just changed may be incomplete. */
const settlingMs = 250;

export function configFileSource(
  schema: z.ZodType<{ readonly floating?: readonly FloatingAddress[] | undefined }>,
  file: string,
  env: NodeJS.ProcessEnv,
): AddressSource {
  return {
    async *lists(signal) {
      let read: string | undefined;
      for (;;) {
        const version = versionOf(file);
        await sleep(version === read ? pollMs : settlingMs, signal);
        if (version === read || version !== versionOf(file)) continue;
        read = version;
        const loaded = loadConfig(schema, file, env);
        yield loaded.ok
          ? { ok: true, value: loaded.value.floating ?? [] }
          : { ok: false, error: loaded.errors[0] ?? file };
      }
    },
  };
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
