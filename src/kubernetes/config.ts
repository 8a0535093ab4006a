/** Configuration of the pods of the Helm chart. */
import { z } from "zod";
import { addressField, listenField } from "../runtime/config-fields.ts";
import { logLevels } from "../runtime/log.ts";

const objectName = z.string().regex(/^[a-z\d]([a-z\d.-]*[a-z\d])?$/, { error: "the name of a Kubernetes object" });

export const kubernetesConfigSchema = z.strictObject({
  kubernetes: z.strictObject({
    role: z.enum(["agent", "guard", "uninstall"]).default("agent"),
    node: objectName.max(253),
    addresses: z.array(addressField).min(1).max(2),
    namespace: objectName.max(63),
    /** The name of the chart's Lease. */
    installation: objectName.max(63).default("baton"),
    services: z.enum(["all", "annotated"]).default("all"),
    devices: z
      .array(z.string().regex(/^[\w.@-]{1,15}$/, { error: "the name of an interface" }))
      .max(64)
      .default([]),
    tunnelPort: z.int().min(1).max(65_535).default(7_431),
    drainTimeoutMs: z.int().min(1_000).max(86_400_000).default(300_000),
    server: z
      .string()
      .refine((text) => text.startsWith("https://") && URL.canParse(text), { error: "https://host:port" })
      .optional(),
    accountDirectory: z.string().min(1).default("/var/run/secrets/kubernetes.io/serviceaccount"),
  }),
  admin: z.strictObject({ listen: listenField }).optional(),
  log: z.strictObject({ level: z.enum(logLevels).default("info") }).prefault({}),
});

export type KubernetesConfig = z.infer<typeof kubernetesConfigSchema>;
export type Settings = KubernetesConfig["kubernetes"];
