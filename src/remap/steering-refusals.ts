/** Reasons to refuse a remap that involves a relay, or ports with a mapping of their own. */

import type { BatonError } from "../api/error.ts";
import { areSamePorts, portsPerAddressMax } from "../flow/port.ts";
import { placeOfPort } from "../inventory/port-mappings.ts";
import type { NodeFeature } from "../node/status.ts";
import { type AddressRemaps, holderOf, placementOf, relayOf, stayingAt } from "./address-remaps.ts";
import { hasEnded, stillHolds } from "./phase.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { answersDirectly } from "./return-path.ts";
import type { World } from "./world.ts";

/** A gateway writes the rules of all port mappings again when one of them changes. */
const portMappingsMax = 1_024;

type Request = Pick<RemapRecord, "address" | "target" | "policy">;

export function relayRefusals({ address, target, policy }: Request, remaps: AddressRemaps, world: World): BatonError[] {
  const source = placementOf(remaps).instance;
  const relay = relayOf(remaps)?.instance ?? (policy.steer === "source" ? source : undefined);
  if (relay === undefined) return [];
  if ((policy.ports ?? placementOf(remaps).ports) !== undefined)
    return [unsupported(`${address} can't have both a relay (--steer source) and ports with a mapping of their own`)];
  const refusals: BatonError[] = [];
  if (policy.offlineSource && (source === relay || source === target)) refusals.push(stillNeeded(source, address));
  if (policy.steer !== "source" && target !== relay) return refusals;
  if (policy.returnPath === "direct")
    refusals.push(unsupported(`the gateways translate only the private address of ${relay}: omit --return direct`));
  if (target === relay) return refusals;
  if (policy.clientAffinityMs !== undefined || policy.unknown !== "follow")
    refusals.push(unsupported(`${relay} passes on every packet that it does not know: omit --affinity and --unknown`));
  const direct = remaps.flipped.find(
    ({ record }) => record.source === target && stillHolds(record) && answersDirectly(record),
  );
  if (direct !== undefined) {
    const message = `${target} drains with --return direct: wait until remap ${direct.record.id} ends, or cut it`;
    refusals.push({ code: "REMAP_IN_PROGRESS", message });
  }
  if (world.agents.get(relay)?.connected !== true) {
    const message = `the agent of ${relay}, which has to relay ${address}, is not connected: start it, or omit --steer source`;
    refusals.push({ code: "INSTANCE_DOWN", message });
  }
  return [...refusals, ...tooOld([relay, target], "relay", world)];
}

/** `remaps`: all remaps of the address that are remembered. */
export function portRefusals(
  request: Request,
  remaps: AddressRemaps,
  remembered: readonly RemapState[],
  world: World,
): BatonError[] {
  const { address, target, policy } = request;
  const other = remembered.find(({ record }) => !hasEnded(record) && !areSamePorts(record.policy.ports, policy.ports));
  if (other !== undefined) {
    const { id, policy: moving } = other.record;
    const what = moving.ports === undefined ? address : `${moving.ports.join(", ")} of ${address}`;
    const message = `remap ${id} moves ${what}, and only one part of an address can move at a time: wait until it ends, or cut it`;
    return [{ code: "REMAP_IN_PROGRESS", message }];
  }
  if (remaps.split === undefined) return [];
  const source = holderOf(remaps).instance;
  return [
    ...(policy.offlineSource && stayingAt(remaps, source) !== undefined ? [stillNeeded(source, address)] : []),
    ...selectionRefusals(request, remaps, world),
    ...tooOld([source, target, ...world.gateways.keys()], "ports", world),
  ];
}

function selectionRefusals(
  { address, policy: { ports = [] } }: Request,
  remaps: AddressRemaps,
  world: World,
): BatonError[] {
  const placed = placementOf(remaps);
  const sources = ports.map((port) => placeOfPort(placed, port).instance);
  if (new Set(sources).size > 1) {
    const where = ports.map((port, index) => `${port} at ${sources[index]}`).join(", ");
    return [{ code: "INVALID_ARGUMENT", message: `the ports have different sources (${where}): move them separately` }];
  }
  const mapped = placed.ports ?? [];
  const added = ports.filter((port) => !mapped.some((mapping) => mapping.port === port)).length;
  const atGateways = [...world.gateways.values()].map(
    ({ applied }) => applied?.accepts.flatMap((accept) => accept.ports ?? []).length ?? 0,
  );
  const bounds = [
    [address, mapped.length + added, portsPerAddressMax],
    ["the cluster", Math.max(0, ...atGateways) + added, portMappingsMax],
  ] as const;
  return bounds
    .filter(([, count, max]) => added > 0 && count > max)
    .map(([what, count, max]) => ({
      code: "LIMIT_EXCEEDED",
      message: `${what} would have ${count} port mappings, but the limit is ${max}: move ports back to the instance of their address`,
    }));
}

const options: Readonly<Record<NodeFeature, string>> = { relay: "--steer source", ports: "port mappings" };

function tooOld(names: readonly string[], feature: NodeFeature, { agents, gateways }: World): BatonError[] {
  return [...new Set(names)].flatMap((name) => {
    const hello = (agents.get(name) ?? gateways.get(name))?.hello;
    if (hello === undefined || hello.features?.includes(feature)) return [];
    return [unsupported(`the version of baton at ${name} does not support ${options[feature]}: upgrade it`)];
  });
}

function stillNeeded(source: string, address: string): BatonError {
  const message = `${source} still receives packets for ${address} after this remap: omit --offline-source`;
  return { code: "INVALID_ARGUMENT", message };
}

function unsupported(message: string): BatonError {
  return { code: "UNSUPPORTED", message };
}
