/** The containers that a plan needs. compose.yaml has the same ones. */
import { ports } from "../../core/api/ports.ts";
import { formatPrefix } from "../../core/flow/address.ts";
import type { ContainerSpec, HostNetwork, Network } from "./engine.ts";
import {
  type ClusterPlan,
  clientAddress,
  configFile,
  natsAccess,
  ownDirectory,
  type PlannedMachine,
  setupDirectory,
} from "./plan.ts";

export interface Site {
  readonly plan: ClusterPlan;
  readonly image: string;
  readonly fabric: Network;
  readonly outside: Network;
  readonly hasDemoApplication: boolean;
}

/** A host prints this when it has its addresses and routes. */
export const hostReadyLine = "the network is set up";

const networkCapabilities = ["NET_ADMIN", "NET_RAW"];
const hostCapabilities = [...networkCapabilities, "NET_BIND_SERVICE"];

export function volumesOf({ machines }: ClusterPlan): readonly string[] {
  return [...machines.map(({ name }) => name), natsAccess.volume];
}

export function setupSpec({ plan, image }: Site): ContainerSpec {
  return {
    image,
    name: "setup",
    command: ["baton-setup", formatPrefix(plan.fabric), formatPrefix(plan.outside), JSON.stringify(plan.spec)],
    user: "root",
    capabilities: ["CHOWN", "DAC_OVERRIDE", "FOWNER"],
    volumes: Object.fromEntries(volumesOf(plan).map((name) => [`${setupDirectory}/${name}`, name])),
    network: "none",
    runsOnce: true,
  };
}

/** The gateway's host begins in the outside network, and must be connected to the fabric afterwards. */
export function hostSpec(site: Site, { name, service, address, furtherAddresses }: PlannedMachine): ContainerSpec {
  const { plan, fabric, outside, hasDemoApplication } = site;
  const inFabric = { hostname: name, network: fabric, address };
  switch (service) {
    case "gateway": {
      const network = { hostname: name, network: outside, address: plan.gateway.outsideAddress };
      return host(site, network, { ROUTES: clientAddress, VIA: plan.clientHostAddress });
    }
    case "agent": {
      const addresses = furtherAddresses.map((further) => `${further}/${plan.fabric.length}`).join(" ");
      const environment = { ADDRESSES: addresses, ROUTES: "default", VIA: plan.gateway.fabricAddress };
      return host(site, inFabric, environment, hasDemoApplication ? "baton-demo-server" : undefined);
    }
    case "tracker":
      return host(site, inFabric, {});
    default:
      return host(site, { ...inFabric, publishedPort: ports[service] }, {});
  }
}

export function outsideHostSpec(site: Site): ContainerSpec {
  const { plan, outside } = site;
  const routes = { ROUTES: plan.publicPrefixes.join(" "), VIA: plan.gateway.outsideAddress, SOURCE: clientAddress };
  const network = { hostname: "client", network: outside, address: plan.clientHostAddress };
  return host(site, network, { ADDRESSES: `${clientAddress}/32`, ...routes });
}

/** packaging/image/baton-host explains the environment. */
function host(
  { image }: Site,
  network: HostNetwork,
  environment: Readonly<Record<string, string>>,
  program = "sleep infinity",
): ContainerSpec {
  const name = `${network.hostname}.host`;
  const command = ["baton-host", "sh", "-c", `echo ${hostReadyLine}; exec ${program}`];
  return { image, name, command, user: "root", capabilities: hostCapabilities, environment, network };
}

/** `network`: the network mode of the machine's host. */
export function serviceSpec({ plan, image }: Site, { name, service }: PlannedMachine, network: string): ContainerSpec {
  const isShared = service === "nats" || service === "coordinator";
  const common = {
    image,
    name: `${name}.service`,
    command: service === "nats" ? ["baton-nats"] : ["baton-entrypoint", service, "--config", configFile],
    volumes: {
      [ownDirectory]: name,
      ...(isShared && { [natsAccess.directory]: natsAccess.volume }),
      // Commands such as `baton flows` look for the configuration there.
      ...(service === "coordinator" && { "/etc/baton": name }),
    },
    environment: { BUNDLED_SERVICES: "true" },
    network,
  };
  if (service !== "agent" && service !== "gateway") return { ...common, user: "baton" };
  const { outsideAddress, fabricAddress } = plan.gateway;
  const devices = { PUBLIC_DEVICE_ADDRESS: outsideAddress, FABRIC_DEVICE_ADDRESS: fabricAddress };
  const environment = { ...common.environment, ...(service === "gateway" && devices) };
  return { ...common, user: "root", capabilities: networkCapabilities, setsSysctls: true, environment };
}
