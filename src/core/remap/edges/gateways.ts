/** baton's own gateways as an edge: they translate each public address to a private one, and change that at the flip. */
import type { BatonError } from "../../api/error.ts";
import { type Prefix, prefixContains } from "../../flow/address.ts";
import type { Device } from "../../node/status.ts";
import { addedPorts } from "../address-remaps.ts";
import type { Edge } from "../edge.ts";
import type { Proposal } from "../proposal.ts";
import { lackOf, type World } from "../world.ts";
import { gatewayOrders } from "./gateway-orders.ts";
import { gatewayFlip, gatewayWaits } from "./gateway-waits.ts";

/** A gateway writes the rules of all port mappings again when one of them changes. */
const portMappingsMax = 1_024;

export const gateways: Edge = {
  entry: "target",
  storesReturn: false,
  holdsOpens: true,
  retiresInDrain: true,
  needsTunnel: false,
  refusals: (proposal) => [...portRefusals(proposal), ...connectionRefusals(proposal.world)],
  remarks,
  clientMtu,
  nodes: (world) => [...world.gateways.values()],
  proofSenders: (world) => [...world.gateways.values()],
  orders: (remaps) => ({ gateways: gatewayOrders(remaps) }),
  atAgent: (_name, _remaps, orders) => orders,
  waits: gatewayWaits,
  flip: gatewayFlip,
};

function connectionRefusals(world: World): BatonError[] {
  if (world.gateways.size === 0)
    return [{ code: "GATEWAY_DOWN", message: "no gateway has ever connected: start one first" }];
  return [...world.gateways.values()]
    .filter(({ connected }) => !connected)
    .map(({ name }) => ({
      code: "GATEWAY_DOWN",
      message: `gateway ${name} is not connected, but may still forward traffic: restore its connection; only if its host is off, remove it with baton gateways rm ${name}`,
    }));
}

function portRefusals({ policy, remaps, world }: Proposal): BatonError[] {
  if (remaps.split === undefined) return [];
  const tooOld = lackOf("ports", [...world.gateways.keys()], world);
  const added = addedPorts(remaps, policy.ports).length;
  const present = [...world.gateways.values()].map(
    ({ applied }) => applied?.accepts.flatMap((accept) => accept.ports ?? []).length ?? 0,
  );
  const count = Math.max(0, ...present) + added;
  if (added === 0 || count <= portMappingsMax) return tooOld;
  const message = `the cluster would have ${count} port mappings, but the limit is ${portMappingsMax}: move ports back to the instance of their address`;
  return [{ code: "LIMIT_EXCEEDED", message }, ...tooOld];
}

function remarks({ address, relay }: Proposal): string[] {
  if (relay === undefined) return [];
  return [
    `the gateways stop sending ${address} to its relay ${relay.instance}; policy.steer=source leaves them as they are`,
  ];
}

/** The minimum over all gateways, because each of them has to prove a channel with packets of this size. */
function clientMtu(world: World, fabric: readonly Prefix[]): number {
  const onFabric = (device: Device): boolean =>
    device.addresses.some(({ address }) => fabric.some((prefix) => prefixContains(prefix, address)));
  const sizes = [...world.gateways.values()].flatMap(({ hello }) =>
    hello === undefined ? [] : [hello.publicMtu, ...hello.devices.filter(onFabric).map(({ mtu }) => mtu)],
  );
  return Math.min(...sizes);
}
