/** The processes of the Helm chart's pods. When an agent exits, its rules stay in the kernel. */

import { BalancedNode } from "../../src/balanced/balanced-node.ts";
import { addressesInUse } from "../../src/balanced/outside.ts";
import { BalancedTables } from "../../src/balanced/tables.ts";
import { requireNetworkCapabilities } from "../../src/host/kernel/capabilities.ts";
import { claimHost, explainKernelError } from "../../src/host/kernel/host-claim.ts";
import { openOptionalPort } from "../../src/host/kernel/sockets/optional-port.ts";
import { Api, serverOf } from "../../src/kubernetes/api.ts";
import { type KubernetesConfig, kubernetesConfigSchema, type Settings } from "../../src/kubernetes/config.ts";
import { DrainGuard, type DrainGuardParts } from "../../src/kubernetes/drain-guard.ts";
import { hasReadyPod } from "../../src/kubernetes/kube-proxy.ts";
import { tunnelEndOf } from "../../src/kubernetes/leases.ts";
import { NodeAgent } from "../../src/kubernetes/node-agent.ts";
import { uninstall } from "../../src/kubernetes/uninstall.ts";
import { serveAdmin } from "../../src/runtime/admin.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { loadConfig, printConfig } from "../../src/runtime/config.ts";
import { extendGrace } from "../../src/runtime/lifetime.ts";
import { createLog, type Logger } from "../../src/runtime/log.ts";
import { kubernetesMetrics } from "./kubernetes-metrics.ts";
import type { RunOptions } from "./run-options.ts";

type Role = (config: KubernetesConfig, log: Logger, options: RunOptions) => Promise<void>;

const apiOf = ({ server, accountDirectory }: Settings): Api =>
  new Api(server ?? serverOf(process.env), accountDirectory, systemClock);

const roles: Readonly<Record<Settings["role"], Role>> = {
  async agent({ kubernetes, admin }, log, { cleanup, signal }) {
    const local = tunnelEndOf(kubernetes.addresses);
    if (local === undefined) throw new RangeError("the node has no address");
    const settings = { ...kubernetes, local };
    await using _claim = await claimHost(`agent ${settings.node}`, "CAP_NET_RAW");
    using kernel = new BalancedNode(settings, systemClock);
    if (cleanup) {
      kernel.remove();
      return log.info("removed everything that baton had added to the kernel");
    }
    using api = apiOf(settings);
    const agent = new NodeAgent(settings, api, kernel, log);
    const served = admin && { ...admin, ready: () => agent.troubles(), registry: kubernetesMetrics(agent) };
    await using _admin = served && (await openOptionalPort(served.listen.port, log, () => serveAdmin(served)));
    log.info("agent started");
    await agent.run(signal);
  },
  async guard({ kubernetes: settings }, log, { signal }) {
    requireNetworkCapabilities("CAP_NET_RAW");
    extendGrace(settings.drainTimeoutMs);
    using api = apiOf(settings);
    const hasConnections: DrainGuardParts["hasConnections"] = async (ports, until) =>
      (await addressesInUse(settings, ports, systemClock, until, 1)).size > 0;
    using tables = new BalancedTables();
    const deadIds = (): Set<number> => tables.peerIds("dead");
    await new DrainGuard({ deadIds, settings, api, log, hasReadyPod, hasConnections }).run(signal);
  },
  async uninstall({ kubernetes: settings }, log, { signal }) {
    using api = apiOf(settings);
    const nodes = await uninstall(api, settings, log, signal);
    if (nodes.length === 0) log.info("all agents have removed their rules");
    else log.warn({ nodes }, "these nodes did not answer; their rules stay until they reboot");
  },
};

export async function run(options: RunOptions): Promise<number> {
  const loaded = loadConfig(kubernetesConfigSchema, options.configFile, process.env);
  if (!loaded.ok) {
    for (const error of loaded.errors) process.stderr.write(`${error}\n`);
    return 2;
  }
  const config = loaded.value;
  const role = options.cleanup ? "agent" : config.kubernetes.role;
  const log = createLog({ service: role, name: config.kubernetes.node, level: config.log.level });
  try {
    if (options.printConfig) process.stdout.write(printConfig(kubernetesConfigSchema, config));
    else await roles[role](config, log, options);
    return 0;
  } catch (error) {
    throw explainKernelError(error);
  }
}
