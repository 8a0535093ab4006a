/** Describes the addresses of a coordinator's state for src/host/connections. */
import type { IpAddress } from "../../core/flow/address.ts";
import { type AgentAddress, type AgentState, hasSwitched } from "../../core/node/state.ts";
import type { MoveStep } from "../../host/connections/ipvs-entries.ts";
import type { ServedAddress } from "../../host/connections/served-address.ts";

export function servedAddress(address: AgentAddress, { fabric, probeSource }: AgentState): ServedAddress {
  return { ...address, fabric, probeSource, hasMoved: hasSwitched(address.egress) };
}

/** A private address that no longer has a public one. */
export function discardedAddress(own: IpAddress, { fabric, probeSource }: AgentState): ServedAddress {
  return { address: own, private: own, generation: 0n, fabric, probeSource };
}

/** The addresses that have moved away, and whose connections should go on. */
export function drainingAddresses(state: AgentState): ServedAddress[] {
  return state.addresses
    .filter(({ watchDrain, egress, cut }) => watchDrain && hasSwitched(egress) && !cut)
    .map((address) => servedAddress(address, state));
}

export function moveStep({ links, addresses }: AgentState): MoveStep {
  return { isMoving: links.length > 0, key: `${links.length} ${addresses.map(({ egress }) => egress.kind)}` };
}
