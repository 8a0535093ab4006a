/** The secret keys of a control host, in a file beside the authority's. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { z } from "zod";
import { readSecretFile, writeSecretFile } from "../../cluster/authority/identity.ts";
import { createNatsKey } from "../../cluster/authority/nats-key.ts";
import { ServiceError } from "../../runtime/service-error.ts";
import type { HostDescription } from "./plan.ts";

const natsKey = z.object({ seed: z.string(), publicKey: z.string() });

const keysSchema = z.object({
  route: z.object({ certificate: z.string(), key: z.string() }),
  store: natsKey,
  system: natsKey,
  /** The cluster has revoked this host, so the plan that the host knows is outdated. */
  isRemoved: z.boolean(),
});

export type HostKeys = z.infer<typeof keysSchema>;

export function keysFileBeside(authorityFile: string): string {
  return join(dirname(authorityFile), "control.json");
}

export async function createHostKeys(address: string, nowMs: number): Promise<HostKeys> {
  const { createRouteCertificate } = await import("./route-certificate.ts");
  const route = await createRouteCertificate(address, nowMs);
  return { route, store: createNatsKey(), system: createNatsKey(), isRemoved: false };
}

export function publicPartOf(keys: HostKeys): Pick<HostDescription, "routeCertificate" | "storeKey" | "systemKey"> {
  return { routeCertificate: keys.route.certificate, storeKey: keys.store.publicKey, systemKey: keys.system.publicKey };
}

/** Undefined: this is no control host yet. Throws a ServiceError if the file can't be used. */
export function readHostKeys(file: string): HostKeys | undefined {
  if (!existsSync(file)) return undefined;
  const text = readSecretFile(file, "the keys of this control host");
  try {
    return keysSchema.parse(JSON.parse(text));
  } catch {
    throw new ServiceError(`${file} is damaged: remove this host with  baton nodes remove , and let it join again`);
  }
}

export function writeHostKeys(file: string, keys: HostKeys): void {
  writeSecretFile(file, `${JSON.stringify(keys)}\n`);
}
