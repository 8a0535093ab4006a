/** Creates the networks of a cluster, starts its containers, and waits until it is ready. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writeSecretFile } from "../../cluster/authority/identity.ts";
import type { Site } from "./container-specs.ts";
import { Engine } from "./engine.ts";
import { type ClusterSpec, planCluster } from "./plan.ts";
import { agentHas, leaderSeesAll, together, untilPassed } from "./readiness.ts";
import { RunningCluster } from "./running-cluster.ts";
import { startContainers } from "./start-containers.ts";
import type { StartedBatonCluster } from "./types.ts";

export interface StartOptions {
  readonly image: string;
  readonly hasDemoApplication: boolean;
  readonly startupTimeoutMs: number;
  readonly signal: AbortSignal;
}

export async function startCluster(spec: ClusterSpec, options: StartOptions): Promise<StartedBatonCluster> {
  const { image, hasDemoApplication, startupTimeoutMs, signal } = options;
  const terms = { timeoutMs: startupTimeoutMs, signal };
  signal.throwIfAborted();
  await using resources = new AsyncDisposableStack();
  const engine = resources.use(await Engine.connect());
  await engine.provideImage(image);
  const fabric = await engine.createNetwork("fabric", signal);
  const outside = await engine.createNetwork("outside", signal);
  const plan = planCluster({ ...spec, natsNames: [engine.host] }, { fabric: fabric.prefix, outside: outside.prefix });
  const site: Site = { plan, image, fabric, outside, hasDemoApplication };
  const { machines, outsideHost, identity } = await startContainers(engine, site, terms);

  const directory = mkdtempSync(join(tmpdir(), "baton-testing-"));
  resources.defer(() => rmSync(directory, { recursive: true, force: true }));
  const identityFile = join(directory, "identity.json");
  writeSecretFile(identityFile, identity);

  const parts = { engine, plan, machines, outsideHost, fabricName: fabric.name, identityFile, startupTimeoutMs };
  const cluster = new RunningCluster(parts, resources.move());
  try {
    const addresses = spec.addresses.map(({ address }) => address);
    const ofAgents = spec.addresses.flatMap(({ address, instance }) =>
      machines.filter(({ name }) => name === instance).map((machine) => agentHas(machine, address)),
    );
    await untilPassed([together([leaderSeesAll(cluster.getClient(), machines, addresses), ...ofAgents])], terms);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}
