/** Decides the properties of the edge of a new address. */

import { type AddressEdge, isAgentEdge } from "../../api/edge.ts";
import type { AddressRequest } from "../../api/requests.ts";
import { accept, type Result, refuse, reject } from "../../api/result.ts";
import { familyOf, type IpAddress } from "../../flow/address.ts";
import { overheadBytes } from "../channel.ts";
import { lackOf, type World } from "../world.ts";
import { keptFlowsText, type Location } from "./driver-contract.ts";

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
  if (device === undefined) return refuse("UNKNOWN_PRIVATE", `no device of ${instance} has the address ${own}`);
  const [tooOld] = lackOf("edges", [instance], world);
  if (tooOld !== undefined) return reject(tooOld);
  if (location?.keepsFlows === true) return refuse("UNSUPPORTED", keptFlowsText(name, address));
  const isTunnelled = tunnel === true || !isAgentEdge(name);
  const room = device.mtu - overheadBytes.vxlan[familyOf(own)];
  return accept({
    name,
    onHost: location?.onHost ?? true,
    ...(isTunnelled && { tunnel: true }),
    ...((isTunnelled || name === "routed") && { packetSize: Math.min(room, location?.clientMtu ?? room) }),
  });
}
