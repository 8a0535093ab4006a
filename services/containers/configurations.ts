/** The configuration of each service of a cluster in containers. */

import { relative } from "node:path";
import type { NodeRole } from "../../src/cluster/authority/role.ts";
import { syncSetting } from "../../src/cluster/bus/nats-sync.ts";
import { ports } from "../../src/core/api/ports.ts";
import { formatPrefix } from "../../src/core/flow/address.ts";
import {
  type ClusterPlan,
  dataDirectory,
  machinesOf,
  natsAccess,
  ownDirectory,
  type PlannedMachine,
} from "../../src/sdk/testing/plan.ts";

/** Paths as the services see them. */
export const files = {
  identity: `${ownDirectory}/identity.json`,
  authority: `${ownDirectory}/authority.json`,
  natsConfig: `${ownDirectory}/nats.conf`,
  natsUsers: `${natsAccess.directory}/nats-users.conf`,
  natsTls: {
    certificateFile: `${natsAccess.directory}/nats.pem`,
    keyFile: `${natsAccess.directory}/nats.key`,
    authorityFile: `${natsAccess.directory}/authority.pem`,
  },
} as const;

const adminEndpoint = `127.0.0.1:${ports.admin}`;

export function endpointsOf(
  plan: ClusterPlan,
  service: "nats" | "tracker" | "coordinator",
  port: number = ports[service],
): string[] {
  return machinesOf(plan, service).map(({ address }) => `${address}:${port}`);
}

export function serviceConfiguration(plan: ClusterPlan, role: NodeRole, machine: PlannedMachine): object {
  const common = { name: machine.name, identity: files.identity, admin: { listen: adminEndpoint } };
  return { ...common, ...settingsOf[role](plan, machine) };
}

const settingsOf: Readonly<Record<NodeRole, (plan: ClusterPlan, machine: PlannedMachine) => object>> = {
  agent: (plan, { address, furtherAddresses }) => ({
    coordinators: endpointsOf(plan, "coordinator"),
    trackers: endpointsOf(plan, "tracker"),
    nats: { servers: endpointsOf(plan, "nats") },
    privateAddresses: [address, ...furtherAddresses],
    stateDirectory: dataDirectory,
  }),
  // The image's entry point finds the two devices.
  gateway: (plan) => ({
    coordinators: endpointsOf(plan, "coordinator"),
    publicPrefixes: plan.publicPrefixes,
    stateDirectory: dataDirectory,
  }),
  tracker: (plan, machine) => ({
    listen: [`${machine.address}:${ports.tracker}`],
    trackers: machinesOf(plan, "tracker").map(({ name, address }) => ({
      name,
      endpoint: `${address}:${ports.tracker}`,
    })),
    nats: { servers: endpointsOf(plan, "nats") },
    dataDirectory,
    stream: { replicas: plan.spec.natsServers },
    gossip: gossipOf(plan, machine),
  }),
  coordinator: (plan, machine) => ({
    listen: [`${machine.address}:${ports.coordinator}`, "unix:/run/baton/coordinator.sock"],
    trackers: endpointsOf(plan, "tracker"),
    nats: { servers: endpointsOf(plan, "nats") },
    fabric: [formatPrefix(plan.fabric)],
    publicPrefixes: plan.publicPrefixes,
    connectionEvents: true,
    probeSource: "198.18.0.1",
    addresses: plan.spec.addresses,
    // The machine also runs the tests, and may hold a process up for seconds.
    leaseMs: 6_000,
    bounds: { preparingMs: 30_000, armingMs: 30_000 },
    store: { replicas: plan.spec.natsServers },
    gossip: gossipOf(plan, machine),
    authority: { file: files.authority, natsUsersFile: files.natsUsers },
  }),
};

function gossipOf(plan: ClusterPlan, { address }: PlannedMachine): object {
  return {
    listen: `${address}:${ports.gossip}`,
    seeds: [...endpointsOf(plan, "tracker", ports.gossip), ...endpointsOf(plan, "coordinator", ports.gossip)],
    // All containers share the processors of one machine, so the load `host` would be the same for all of them.
    load: ["loop", "delay"],
  };
}

/** `routePassword`: every member has a certificate of the authority, so that alone must not open a route. */
export function natsServerConfiguration(plan: ClusterPlan, machine: PlannedMachine, routePassword: string): string {
  const { certificateFile, keyFile, authorityFile } = files.natsTls;
  const routes = endpointsOf(plan, "nats", ports.route).map((route) => `"nats://route:${routePassword}@${route}"`);
  const cluster = [
    "cluster {",
    "  name: baton",
    `  listen: "${machine.address}:${ports.route}"`,
    "  # Clients outside Docker's network may not reach the addresses of the other servers.",
    "  no_advertise: true",
    `  authorization { user: route, password: "${routePassword}", timeout: 5 }`,
    `  tls { cert_file: "${certificateFile}", key_file: "${keyFile}", ca_file: "${authorityFile}", timeout: 5 }`,
    `  routes: [${routes.join(", ")}]`,
    "}",
  ];
  return [
    `server_name: ${machine.name}`,
    `listen: "0.0.0.0:${ports.nats}"`,
    `http: "${adminEndpoint}"`,
    `jetstream { store_dir: "${dataDirectory}", ${syncSetting} }`,
    `include "${relative(ownDirectory, files.natsUsers)}"`,
    // With a `cluster` section, a single server would wait for others.
    ...(routes.length > 1 ? cluster : []),
    "",
  ].join("\n");
}
