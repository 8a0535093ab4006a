/** Decides the properties of the edge of a new address. */

import { type AddressEdge, isAgentEdge } from "../../api/edge.ts";
import type { AddressRequest } from "../../api/requests.ts";
import { accept, type Result, refuse, reject } from "../../api/result.ts";
import { familyOf, type IpAddress, ipAddressToBytes, networkOf } from "../../flow/address.ts";
import type { AddressRecord } from "../../inventory/inventory.ts";
import { devicesInNetworkOf, networksOf } from "../../node/devices.ts";
import type { Device } from "../../node/status.ts";
import { overheadBytes } from "../channel.ts";
import { type AgentFacts, lackOf, type World } from "../world.ts";
import { keptFlowsText, type Location } from "./driver-contract.ts";

const networksNamedMax = 5;

/**
 * @param own the private address of the instance
 * @param location the answer of the driver, if the edge has one
 */
export function planEdge(
  { address, instance, edge: name = "", tunnel }: AddressRequest,
  own: IpAddress,
  location: Location | undefined,
  world: World,
): Result<AddressEdge> {
  const agent = world.agents.get(instance);
  const device = agent?.hello?.devices.find(({ addresses }) => addresses.some((each) => each.address === own));
  if (agent?.connected !== true) return refuse("INSTANCE_DOWN", `the agent of ${instance} is not connected: start it`);
  if (device === undefined) return refuse("UNKNOWN_PRIVATE", `no interface of ${instance} has the address ${own}`);
  const [tooOld] = lackOf("edges", [instance], world);
  if (tooOld !== undefined) return reject(tooOld);
  if (location?.keepsFlows === true) return refuse("UNSUPPORTED", keptFlowsText(name, address));
  const use = name === "lan" ? otherUse(address, agent, device, world) : undefined;
  if (use !== undefined) return refuse("ADDRESS_BUSY", `${address} is ${use}: choose an unused address of the segment`);
  const isTunnelled = tunnel === true || !isAgentEdge(name);
  const room = device.mtu - overheadBytes.vxlan[familyOf(own)];
  return accept({
    name,
    onHost: location?.onHost ?? true,
    ...(isTunnelled && { tunnel: true }),
    ...((isTunnelled || name === "routed") && { packetSize: Math.min(room, location?.clientMtu ?? room) }),
  });
}

/** Such an address may be a typing error. It works only if a router sends it to the segment. */
export function networkWarnings({ address, instance, edge }: AddressRecord, { agents }: World): string[] {
  const devices = agents.get(instance)?.hello?.devices;
  if (edge?.name !== "lan" || devices === undefined || devicesInNetworkOf(address, devices).length > 0) return [];
  const ofFamily = networksOf(devices).filter((network) => network.includes(":") === (familyOf(address) === 6));
  const named = ofFamily.slice(0, networksNamedMax).join(", ") || "it has none";
  return [
    `${address} belongs to no network of ${instance} (${named}), so clients reach it only by a route of their own. If it is a typing error:  baton addresses rm ${address}`,
  ];
}

/** Uses that a question to the LAN may not reveal. */
function otherUse(address: IpAddress, agent: AgentFacts, device: Device, { agents }: World): string | undefined {
  if (agent.status.defaultHops?.includes(address)) return `the router of ${agent.name}`;
  for (const { name, hello } of agents.values()) {
    if (hello?.privateAddresses.includes(address)) return `a private address of ${name}`;
  }
  for (const { address: own, prefixLength } of familyOf(address) === 4 ? device.addresses : []) {
    const network = networkOf(own, prefixLength);
    if (familyOf(own) !== 4 || prefixLength > 30 || networkOf(address, prefixLength) !== network) continue;
    const next =
      ipAddressToBytes(address)
        .subarray(12)
        .reduce((sum, byte) => 256 * sum + byte, 0) + 1;
    if (next % 2 ** (32 - prefixLength) === 0) return `the broadcast address of ${network}/${prefixLength}`;
    if (address === network) return `the address of the network ${network}/${prefixLength}`;
  }
  return undefined;
}
