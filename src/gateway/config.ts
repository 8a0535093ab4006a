/** Configuration of a gateway. */
import { join } from "node:path";
import { z } from "zod";
import { endpointField, identityField, listenField, nameField, prefixField } from "../runtime/config-fields.ts";
import { logLevels } from "../runtime/log.ts";

/** Limited to IFNAMSIZ without the final zero byte, and to characters that never need quoting. */
const device = z
  .string()
  .regex(
    /^[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}$/,
    "an interface name of 1 to 15 characters of A-Z, a-z, 0-9, _, . and -, as `ip link` shows it",
  );

export const gatewayConfigSchema = z
  .strictObject({
    /** Name of the gateway, unique in the cluster. */
    name: nameField,
    coordinators: z.array(endpointField).min(1).max(16),
    /** Device towards the clients. */
    publicDevice: device,
    /** Device towards the instances. */
    fabricDevice: device,
    /**
     * Public prefixes whose packets are dropped until the first state arrives, like everything between the two devices.
     */
    publicPrefixes: z.array(prefixField).max(256).default([]),
    /** Forward packets from the ingress hook, unless the host filters them or routes them in a special way. */
    fastPath: z.boolean().default(true),
    /** Holds the last applied state, and the original values of the sysctls that baton has changed. */
    stateDirectory: z.string().min(1),
    /** File with this service's certificate and keys, which `baton join` writes. */
    identity: identityField,
    admin: z.strictObject({ listen: listenField }).optional(),
    log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
  })
  .refine((config) => config.publicDevice !== config.fabricDevice, {
    error: "an interface other than publicDevice",
    path: ["fabricDevice"],
  });

export type GatewayConfig = z.infer<typeof gatewayConfigSchema>;

/** Has the last state from a coordinator. */
export function gatewayStateFile({ stateDirectory }: { readonly stateDirectory: string }): string {
  return join(stateDirectory, "gateway.state");
}
