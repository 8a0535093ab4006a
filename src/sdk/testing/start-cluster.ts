/** Starts the containers of a cluster in their order, and waits until it is ready. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writeSecretFile } from "../../cluster/authority/identity.ts";
import { hostSpec, outsideHostSpec, type Site, serviceSpec, setupSpec, volumesOf } from "./container-specs.ts";
import { allSettled, Engine } from "./engine.ts";
import { HostContainer, MachineContainers } from "./machine.ts";
import { administratorFile, type ClusterSpec, clientAddress, type PlannedMachine, planCluster } from "./plan.ts";
import { hostIsReady, leaderSeesAll, serviceIsReady, untilPassed, type WaitTerms } from "./readiness.ts";
import { RunningCluster } from "./running-cluster.ts";
import type { StartedBatonCluster } from "./types.ts";

export interface StartOptions {
  readonly image: string;
  readonly hasDemoApplication: boolean;
  readonly startupTimeoutMs: number;
  readonly signal: AbortSignal;
}

const demoUrl = "http://127.0.0.1:8080/whoami";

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
  await allSettled(volumesOf(plan).map((name) => engine.createVolume(name)));
  await engine.start(setupSpec(site));
  signal.throwIfAborted();

  const outsideHost = new HostContainer("client", clientAddress, await engine.start(outsideHostSpec(site)));
  const machines = await allSettled(plan.machines.map((planned) => startMachine(engine, site, planned, terms)));
  const applications = hasDemoApplication ? machines.filter(({ service }) => service === "agent") : [];
  const checks = [
    hostIsReady(outsideHost),
    ...applications.map((instance) => hostIsReady(instance, demoUrl)),
    ...machines.map(serviceIsReady),
  ];
  await untilPassed(checks, terms);

  const directory = mkdtempSync(join(tmpdir(), "baton-testing-"));
  resources.defer(() => rmSync(directory, { recursive: true, force: true }));
  const identityFile = join(directory, "identity.json");
  const coordinator = machines.find(({ service }) => service === "coordinator");
  writeSecretFile(identityFile, (await coordinator?.read(administratorFile)) ?? "");

  const parts = { machines, outsideHost, fabricName: fabric.name, identityFile, startupTimeoutMs };
  const cluster = new RunningCluster(parts, resources.move());
  try {
    const addresses = spec.addresses.map(({ address }) => address);
    await untilPassed([leaderSeesAll(cluster.getClient(), machines, addresses)], terms);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

async function startMachine(
  engine: Engine,
  site: Site,
  planned: PlannedMachine,
  terms: WaitTerms,
): Promise<MachineContainers> {
  const host = await engine.start(hostSpec(site, planned));
  if (planned.service === "gateway") await engine.connect(host, site.fabric, planned.address);
  const bare = new HostContainer(planned.name, planned.address, host);
  if (planned.service === "agent" || planned.service === "gateway") await untilPassed([hostIsReady(bare)], terms);
  const spec = serviceSpec(site, planned, bare.getNetworkMode());
  return new MachineContainers({ engine, planned, host, serviceSpec: spec, service: await engine.start(spec) });
}
