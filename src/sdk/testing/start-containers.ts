/** Starts each container of a cluster as early as it can, and waits until each service is ready. */
import type { StartedTestContainer } from "testcontainers";
import { hostSpec, outsideHostSpec, type Site, serviceSpec, setupSpec, volumesOf } from "./container-specs.ts";
import { allSettled, type ContainerSpec, type Engine } from "./engine.ts";
import { HostContainer, MachineContainers } from "./machine.ts";
import { administratorFile, clientAddress, type PlannedMachine, type ServiceKind } from "./plan.ts";
import { answers, type Check, networkIsSetUp, serviceIsReady, untilPassed, type WaitTerms } from "./readiness.ts";

export interface StartedContainers {
  readonly machines: readonly MachineContainers[];
  readonly outsideHost: HostContainer;
  /** The content of the administrator's identity file. */
  readonly identity: string;
}

const demoPort = 8080;
/** Docker is slow to connect a host. If all began at once, all would be ready late, and no service could start meanwhile. */
const hostsAtOnce = 2;
/** Services come first if others wait for them, or if they take long. */
const startOrder: readonly ServiceKind[] = ["coordinator", "nats", "tracker", "agent", "gateway"];

const inStartOrder = (one: PlannedMachine, other: PlannedMachine): number =>
  startOrder.indexOf(one.service) - startOrder.indexOf(other.service);

/** The first failure ends all waits. It is thrown when no container is starting any more. */
export async function startContainers(engine: Engine, site: Site, terms: WaitTerms): Promise<StartedContainers> {
  const { plan, fabric, hasDemoApplication } = site;
  const failed = new AbortController();
  const signal = AbortSignal.any([terms.signal, failed.signal]);
  const until = (check: Check): Promise<void> => untilPassed([check], { ...terms, signal });
  const start = async (spec: ContainerSpec, after?: Promise<unknown>): Promise<StartedTestContainer> => {
    await after;
    signal.throwIfAborted();
    return await engine.start(spec);
  };

  await allSettled(volumesOf(plan).map((name) => engine.createVolume(name)));
  const files = start(setupSpec(site));
  const hosts: Promise<StartedTestContainer>[] = [];
  const startHost = (spec: ContainerSpec): Promise<StartedTestContainer> => {
    const host = start(spec, hosts.at(-hostsAtOnce));
    hosts.push(host);
    return host;
  };
  let identity = "";

  const machines = plan.machines.toSorted(inStartOrder).map(async (planned) => {
    const host = await startHost(hostSpec(site, planned));
    if (planned.service === "gateway") await engine.connect(host, fabric, planned.address);
    const bare = new HostContainer(planned.name, planned.address, host);
    await until(networkIsSetUp(engine, bare));
    const spec = serviceSpec(site, planned, bare.getNetworkMode());
    const machine = new MachineContainers({
      engine,
      planned,
      host,
      serviceSpec: spec,
      service: await start(spec, files),
    });
    await until(serviceIsReady(machine));
    if (planned.service === "coordinator") identity ||= await machine.read(administratorFile);
    if (planned.service === "agent" && hasDemoApplication) await until(answers(machine, demoPort, "/whoami"));
    return machine;
  });
  const outside = startHost(outsideHostSpec(site)).then(async (container) => {
    const host = new HostContainer("client", clientAddress, container);
    await until(networkIsSetUp(engine, host));
    return host;
  });

  await Promise.all([files, outside, ...machines].map((part) => part.catch((error: unknown) => failed.abort(error))));
  signal.throwIfAborted();
  const started = await Promise.all(machines);
  const asPlanned = plan.machines.flatMap(({ name }) => started.filter((machine) => machine.name === name));
  return { machines: asPlanned, outsideHost: await outside, identity };
}
