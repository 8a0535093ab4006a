/** The few settings of this host's services that commands and libraries need to find their cluster. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { z } from "zod";
import { readConfigDocument } from "./config-file.ts";
import { configFile, hostFiles } from "./host-paths.ts";

const settingsSchema = z.object({
  name: z.coerce.string().optional(),
  identity: z.string().optional(),
  stateDirectory: z.string().optional(),
  dataDirectory: z.string().optional(),
  authority: z.object({ file: z.string() }).optional().catch(undefined),
  coordinators: z.array(z.string()).optional(),
  listen: z.array(z.string()).optional(),
  nats: z
    .object({ servers: z.array(z.string()) })
    .optional()
    .catch(undefined),
  floating: z.array(z.object({ address: z.string() }).catch({ address: "" })).optional(),
  edges: z
    .array(z.object({ name: z.string() }))
    .catch([])
    .optional(),
});

export type ServiceSettings = z.infer<typeof settingsSchema>;

export const serviceRoles = ["coordinator", "agent", "gateway", "tracker"] as const;

/** Has the services that have a configuration file. */
export type HostSettings = Readonly<Partial<Record<(typeof serviceRoles)[number], ServiceSettings>>>;

export function hostSettings(directory: string | undefined): HostSettings {
  const files = serviceRoles.map((role) => [role, configFile(hostFiles(directory), role)] as const);
  return Object.fromEntries(files.flatMap(([role, file]) => (existsSync(file) ? [[role, settingsOf(file)]] : [])));
}

/** Where the services keep their data. */
export function writtenDirectories(settings: HostSettings): string[] {
  const named = Object.values(settings).flatMap(({ stateDirectory, dataDirectory, authority }) => [
    stateDirectory,
    dataDirectory,
    authority && dirname(authority.file),
  ]);
  return [...new Set(named)].filter((one) => one !== undefined);
}

/** A file that this user can't read counts as that of a secure cluster. */
export function settingsOf(file: string): ServiceSettings {
  try {
    return settingsSchema.parse(readConfigDocument(file).toJS());
  } catch {
    return { identity: "" };
  }
}
