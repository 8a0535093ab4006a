/** The blocks of docs/reference/configuration.md. Names, types and defaults come from the schemas. Each row keeps the meaning that the page gives it. */
import { trackerConfigSchema } from "../../../services/tracker/config.ts";
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { floatingConfigSchema } from "../../../src/floating/config.ts";
import { gatewayConfigSchema } from "../../../src/gateway/config.ts";
import { kubernetesConfigSchema } from "../../../src/kubernetes/config.ts";
import { type Blocks, code, header, row } from "../generated-blocks.ts";
import { type Setting, settingsOf } from "./settings.ts";

/** Sections that several services have. An agent has them within `hosting`. */
const sections = ["gossip", "stream", "rebuild"];
const common = [
  "name",
  "coordinators",
  "nats.servers",
  "stateDirectory",
  "shards",
  "identity",
  "admin.listen",
  "log.level",
];

const isIn =
  (section: string) =>
  ({ path }: Setting): boolean =>
    `${path}.`.startsWith(`${section}.`);

/** The agents of a cluster and of a pair get these settings from one schema. */
const ofDrains = [
  "mover",
  "checks",
  "drainHook",
  "announcementsPerSecond",
  "udpIdleMs",
  "peerTimeoutMs",
  "hungMs",
  "tryPorts",
];
const isOfDrains = (setting: Setting): boolean => ofDrains.some((name) => isIn(name)(setting));

export function configurationBlocks(): Blocks {
  const services = {
    agent: settingsOf(agentConfigSchema).map(withSharedPath),
    gateway: settingsOf(gatewayConfigSchema),
    tracker: settingsOf(trackerConfigSchema),
    coordinator: settingsOf(coordinatorConfigSchema),
  };
  const all = Object.values(services).flat();
  const isOwn = (setting: Setting): boolean => ![...common, ...sections].some((name) => isIn(name)(setting));
  const servicesWith = ({ path }: Setting): string =>
    Object.entries(services)
      .flatMap(([name, settings]) => (settings.some(isIn(path)) ? name : []))
      .join(", ");
  const floating = settingsOf(floatingConfigSchema);
  return {
    common: table(
      common.flatMap((path) => all.filter(isIn(path))),
      servicesWith,
    ),
    agent: table(
      services.agent.filter((setting) => isOwn(setting) && !isIn("hosting")(setting) && !isOfDrains(setting)),
    ),
    hosting: table(services.agent.filter(isIn("hosting"))),
    "floating agent": table(floating.filter((setting) => !isOfDrains(setting))),
    "both agents": table([...floating, ...services.agent].filter(isOfDrains)),
    "Kubernetes agent": table(settingsOf(kubernetesConfigSchema)),
    gateway: table(services.gateway.filter(isOwn)),
    tracker: table(services.tracker.filter(isOwn)),
    coordinator: table(services.coordinator.filter(isOwn)),
    ...Object.fromEntries(sections.map((name) => [name, table(all.filter(isIn(name)))])),
  };
}

function withSharedPath(setting: Setting): Setting {
  const isShared = sections.some((name) => isIn(`hosting.${name}`)(setting));
  return isShared ? { ...setting, path: setting.path.slice("hosting.".length) } : setting;
}

/** Services share a row if their setting has the same type and default. */
function table(settings: readonly Setting[], servicesWith?: (setting: Setting) => string): Blocks[string] {
  return (present) => {
    const meanings = new Map(
      [...present.matchAll(/^\| `(.+?)` \|.* \| (.*) \|$/gm)].map(([, path, meaning]) => [path, meaning]),
    );
    const rows = settings.map((setting) => {
      const { path, type, fallback } = setting;
      return row([
        code(path),
        ...(servicesWith ? [servicesWith(setting)] : []),
        type,
        fallback,
        meanings.get(path) ?? "",
      ]);
    });
    return [
      ...header("setting", ...(servicesWith ? ["services"] : []), "type", "default", "meaning"),
      ...new Set(rows),
    ];
  };
}
