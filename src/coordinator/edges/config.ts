/** The section `edges` of a coordinator's configuration, and the drivers that come with baton. */
import { join } from "node:path";
import { z } from "zod";
import { gatewaysEdge, isAgentEdge } from "../../core/api/edge.ts";
import { shippedDrivers } from "../../core/remap/edges/driver-contract.ts";
import { nameField } from "../../runtime/config-fields.ts";
import { installationDirectory } from "../../runtime/installation.ts";

const isShipped = (name: string): boolean => shippedDrivers.some((shipped) => shipped === name);

const driverField = z
  .strictObject({
    name: nameField.refine((name) => name !== gatewaysEdge && !isAgentEdge(name), {
      error: "another name than gateways, lan and routed",
    }),
    /** Program and arguments, run without a shell. The verb follows as the last argument. */
    command: z.array(z.string().min(1).max(4_096)).min(1).max(64).optional(),
    /** Further variables for the program, each as NAME=VALUE. */
    environment: z
      .array(z.string().regex(/^[A-Za-z_]\w*=/, { error: "NAME=VALUE" }))
      .max(64)
      .default([]),
    timeoutMs: z.int().min(100).max(600_000).default(30_000),
    pollMs: z.int().min(100).max(3_600_000).default(30_000),
    callsPerMinute: z.int().min(1).max(60_000).default(20),
  })
  .refine(({ name, command }) => command !== undefined || isShipped(name), {
    error: `a command, because baton has only the drivers ${shippedDrivers.join(" and ")}`,
    path: ["command"],
  });

export const edgesField = z.array(driverField).max(64).default([]);

export type DriverSettings = Required<z.output<typeof driverField>> & { readonly command: readonly string[] };

/** The configured drivers, and those that come with baton. */
export function driverSettings(configured: z.output<typeof edgesField>): ReadonlyMap<string, DriverSettings> {
  const all = [...shippedDrivers.map((name) => driverField.parse({ name })), ...configured];
  const shipped = (name: string): string[] => [join(installationDirectory, "bin/baton"), "edges", "run", name];
  return new Map(all.map((each) => [each.name, { ...each, command: each.command ?? shipped(each.name) }]));
}
