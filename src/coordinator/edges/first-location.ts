/** Asks a driver about an address that is being added, and has it assign an address that no machine has. */

import { agentEdges, gatewaysEdge } from "../../core/api/edge.ts";
import type { AddressRequest } from "../../core/api/requests.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { AddressRecord } from "../../core/inventory/inventory.ts";
import { type Location, placeText, troubleText } from "../../core/remap/edges/driver-contract.ts";
import type { DriverCalls } from "./driver-calls.ts";

export async function locateNew(
  calls: DriverCalls,
  edge: string,
  { address }: AddressRequest,
  survey: readonly IpAddress[],
): Promise<Result<Location>> {
  if (!calls.drivers.has(edge)) {
    const known = [gatewaysEdge, ...agentEdges, ...calls.drivers.keys()].join(", ");
    return refuse("INVALID_ARGUMENT", `unknown edge ${edge}; known: ${known}`);
  }
  const found = await calls.call(edge, "locate", { address, survey: [...survey] });
  if (found === undefined) return refuse("NOT_LEADER", "this coordinator no longer leads: retry");
  if ("at" in found) return accept(found);
  return refuse("NODE_FAILED", `edge ${edge} did not find ${address}: ${troubleText(found)}`);
}

/** baton takes an address from another machine only by a remap. */
export async function assignNew(calls: DriverCalls, record: AddressRecord, location: Location): Promise<Result<void>> {
  const { address, instance, private: own } = record;
  const edge = record.edge?.name ?? "";
  if (location.at.includes(own)) return accept(undefined);
  if (location.at.length > 0 || location.place !== undefined) {
    const found = `edge ${edge} has ${address} ${placeText(location)}, not at ${instance} (${own})`;
    return refuse("ADDRESS_BUSY", `${found}: name the instance that has it, and remap it afterwards`);
  }
  const outcome = await calls.call(edge, "move", { address, instance, private: own });
  if (outcome === undefined) return refuse("NOT_LEADER", "this coordinator no longer leads: retry");
  if ("accepted" in outcome) return accept(undefined);
  return refuse("NODE_FAILED", `edge ${edge} did not assign ${address} to ${instance}: ${troubleText(outcome)}`);
}
