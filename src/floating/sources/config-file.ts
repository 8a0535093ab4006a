/** The agent's configuration file as a source of floating addresses. */
import type { z } from "zod";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { followConfig } from "../../runtime/config-follow.ts";
import type { AddressSource } from "./source.ts";

export function configFileSource(
  schema: z.ZodType<{ readonly floating?: readonly FloatingAddress[] | undefined }>,
  file: string,
  env: NodeJS.ProcessEnv,
): AddressSource {
  return {
    async *lists(signal) {
      for await (const loaded of followConfig(schema, file, env, signal)) {
        yield loaded.ok
          ? { ok: true, value: loaded.value.floating ?? [] }
          : { ok: false, error: loaded.errors[0] ?? file };
      }
    },
  };
}
