/** Generates the configuration of every service of a cluster. Only this file knows the services' settings. */

import { basename } from "node:path";
import { stringify } from "yaml";
import { syncSetting } from "../../src/cluster/bus/nats-sync.ts";
import { ports } from "../../src/core/api/ports.ts";
import { shippedDrivers } from "../../src/core/remap/edges/driver-contract.ts";
import { fabricPrefixes, mappedAddresses, probeSource, publicPrefixes } from "./addresses.ts";
import type { LabDirectory } from "./directory.ts";
import { labAddresses } from "./foreign/addresses.ts";
import { providerEnvironment } from "./foreign/provider.ts";
import { type ClusterKind, fabricEndpoint, type Host, hostsOf, type LabPlan, type Service } from "./plan.ts";
import type { HealthPort } from "./readiness.ts";

const natsMonitorPort = 8222;
/** The person of a secure lab whose identity `lab env` names. */
export const subscriberName = "subscriber";

/** The port that reports whether the service is ready, on loopback in the host's namespace. */
export function healthPortOf(kind: ClusterKind): HealthPort {
  return kind === "nats" ? { port: natsMonitorPort, path: "/healthz" } : { port: ports.admin, path: "/readyz" };
}

/** Returns the endpoints of all coordinators for programs outside the namespaces. */
export function outsideEndpoints(plan: LabPlan, directory: LabDirectory): readonly string[] {
  return hostsOf(plan, "coordinator").map((host) => `unix:${directory.socket(host.name)}`);
}

export type ClusterService = Service & { readonly kind: ClusterKind };

export function renderConfig(plan: LabPlan, directory: LabDirectory, service: ClusterService, host: Host): string {
  switch (service.kind) {
    case "nats":
      return natsConfig(plan, directory, host);
    case "agent":
      return stringify({ ...agentConfig(plan, directory, host), ...identityOf(plan, directory, service) });
    case "gateway":
      return stringify({ ...gatewayConfig(plan, directory, host), ...identityOf(plan, directory, service) });
    case "tracker":
      return stringify({ ...trackerConfig(plan, directory, host), ...identityOf(plan, directory, service) });
    case "coordinator":
      return stringify({ ...coordinatorConfig(plan, directory, host), ...identityOf(plan, directory, service) });
    default:
      return service.kind satisfies never;
  }
}

function identityOf({ options }: LabPlan, directory: LabDirectory, { name }: Service): object {
  return options.secure ? { identity: directory.identity(name) } : {};
}

export function coordinatorEndpoints(plan: LabPlan): readonly string[] {
  return endpointsOf(plan, "coordinator", ports.coordinator);
}

/** Files that say who may connect to NATS, and with what certificate the servers answer. All servers use the same ones. */
export function natsAccessOf(directory: LabDirectory) {
  const tls = { certificateFile: directory.config("nats.pem"), keyFile: directory.config("nats.key") };
  return { file: directory.config("nats-users.conf"), pidFile: directory.config("nats.pid"), tls };
}

/** Only a single NATS server can be told of new members: the others have no coordinator beside them. */
function authorityOf({ options }: LabPlan, directory: LabDirectory, host: Host): object {
  if (!options.secure) return {};
  const { file, pidFile } = natsAccessOf(directory);
  const nats = options.nats === 1 ? { natsUsersFile: file, natsPidFile: pidFile } : {};
  return { authority: { file: directory.authority(host.name), ...nats } };
}

function agentConfig(plan: LabPlan, directory: LabDirectory, host: Host): object {
  return {
    name: host.name,
    coordinators: endpointsOf(plan, "coordinator", ports.coordinator),
    trackers: trackerEndpoints(plan),
    nats: natsClient(plan),
    privateAddresses: host.cables
      .filter(({ network }) => network === "fabric")
      .flatMap((cable) => mappedAddresses(plan.options.family, cable.numbers)),
    stateDirectory: directory.data(host.name),
    ...(!hasGateways(plan) && { rehearsalPort: ports.rehearsal }),
    ...(mayHost(plan, host) && { hosting: { stream: { replicas: replicasOf(plan) }, gossip: gossip(plan, host) } }),
    admin,
  };
}

function mayHost(plan: LabPlan, host: Host): boolean {
  return hostsOf(plan, "instance").indexOf(host) < plan.options.hosting;
}

function trackerEndpoints(plan: LabPlan): readonly string[] {
  if (plan.options.trackers > 0) return endpointsOf(plan, "tracker", ports.tracker);
  return hostsOf(plan, "instance")
    .filter((host) => mayHost(plan, host))
    .map((host) => fabricEndpoint(host, ports.tracker));
}

function gatewayConfig(plan: LabPlan, directory: LabDirectory, host: Host): object {
  return {
    name: host.name,
    coordinators: endpointsOf(plan, "coordinator", ports.coordinator),
    publicDevice: "eth0",
    fabricDevice: "eth1",
    publicPrefixes: prefixesOf(plan, publicPrefixes),
    stateDirectory: directory.data(host.name),
    admin,
  };
}

function trackerConfig(plan: LabPlan, directory: LabDirectory, host: Host): object {
  return {
    name: host.name,
    listen: [fabricEndpoint(host, ports.tracker), `unix:${directory.socket(host.name)}`],
    trackers: hostsOf(plan, "tracker").map((tracker) => ({
      name: tracker.name,
      endpoint: fabricEndpoint(tracker, ports.tracker),
    })),
    nats: natsClient(plan),
    dataDirectory: directory.data(host.name),
    stream: { replicas: replicasOf(plan) },
    gossip: gossip(plan, host),
    admin,
  };
}

function coordinatorConfig(plan: LabPlan, directory: LabDirectory, host: Host): object {
  return {
    name: host.name,
    listen: [fabricEndpoint(host, ports.coordinator), `unix:${directory.socket(host.name)}`],
    trackers: trackerEndpoints(plan),
    nats: natsClient(plan),
    fabric: prefixesOf(plan, fabricPrefixes),
    ...(hasGateways(plan) && { publicPrefixes: prefixesOf(plan, publicPrefixes) }),
    connectionEvents: true,
    ...(plan.options.trackers === 0 && { hosting: true }),
    probeSource,
    addresses: hasGateways(plan) ? labAddresses(plan).map(({ address, instance }) => ({ address, instance })) : [],
    ...(plan.options.edge === "cloud" && { edges: shippedDrivers.map(driver) }),
    store: { replicas: replicasOf(plan) },
    gossip: gossip(plan, host),
    ...authorityOf(plan, directory, host),
    admin,
  };
}

function hasGateways({ options }: LabPlan): boolean {
  return options.edge === "gateways";
}

function driver(name: string): object {
  const environment = Object.entries(providerEnvironment).map((pair) => pair.join("="));
  return { name, environment, pollMs: 10_000, callsPerMinute: 600 };
}

function prefixesOf({ options }: LabPlan, [ipv4, ipv6]: readonly [string, string]): readonly string[] {
  return options.family === "ipv6" ? [ipv6] : [ipv4, ipv6];
}

export const admin = { listen: `127.0.0.1:${ports.admin}` };

/** All trackers and coordinators are seeds, so they find each other in any start order. */
function gossip(plan: LabPlan, host: Host): object {
  return {
    listen: fabricEndpoint(host, ports.gossip),
    seeds: (["tracker", "coordinator"] as const).flatMap((role) => endpointsOf(plan, role, ports.gossip)),
    label: plan.options.name,
    // All hosts share the processors of one machine, so the load `host` would be the same for all of them.
    load: ["loop", "delay"],
  };
}

export function natsClient(plan: LabPlan): { servers: string[] } {
  return { servers: endpointsOf(plan, "nats", ports.nats) };
}

/** Replicas of JetStream streams. An even number would not tolerate more failures than the odd number below it. */
function replicasOf(plan: LabPlan): 1 | 3 {
  return plan.options.nats >= 3 ? 3 : 1;
}

function endpointsOf(plan: LabPlan, role: "coordinator" | "tracker" | "nats", port: number): string[] {
  return hostsOf(plan, role).map((host) => fabricEndpoint(host, port));
}

/**
 * Returns a configuration file for nats-server. A single server gets no `cluster`, because JetStream would wait for
 * other servers.
 */
function natsConfig(plan: LabPlan, directory: LabDirectory, host: Host): string {
  const lines = [
    `server_name: ${host.name}`,
    `listen: "0.0.0.0:${ports.nats}"`,
    `http: "127.0.0.1:${natsMonitorPort}"`,
    `jetstream { store_dir: "${directory.data(host.name)}", max_memory_store: 64MB, max_file_store: 16GB, ${syncSetting} }`,
  ];
  if (plan.options.secure) {
    const { file, pidFile } = natsAccessOf(directory);
    lines.push(
      `pid_file: "${plan.options.nats === 1 ? pidFile : `${pidFile}-${host.name}`}"`,
      `include "${basename(file)}"`,
    );
  }
  if (plan.options.nats > 1) {
    const routes = endpointsOf(plan, "nats", ports.route).map((endpoint) => `"nats://${endpoint}"`);
    lines.push(
      `cluster { name: ${plan.options.name}, listen: "${fabricEndpoint(host, ports.route)}", routes: [${routes.join(", ")}] }`,
    );
  }
  return `${lines.join("\n")}\n`;
}
