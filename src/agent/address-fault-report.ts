/** Keeps the list of addresses and links that this host can't serve, and logs when a fault begins or ends. */
import { isDeepStrictEqual } from "node:util";
import type { Fence } from "../core/node/fence.ts";
import { type AgentState, hostAddressOf } from "../core/node/state.ts";
import { faultText, type NodeFault } from "../core/node/status.ts";
import { type AgentAbilities, addressFaults } from "../host/dataplane/agent/address-faults.ts";
import type { Logger } from "../runtime/log.ts";

export class AddressFaultReport {
  readonly #abilities: () => AgentAbilities;
  readonly #log: Logger;
  #faults: readonly NodeFault[] = [];

  constructor(abilities: () => AgentAbilities, log: Logger) {
    this.#abilities = abilities;
    this.#log = log;
  }

  get faults(): readonly NodeFault[] {
    return this.#faults;
  }

  /** Compares the applied state with the host. Returns whether {@link faults} has changed. */
  check({ state, fence }: { readonly state: AgentState; readonly fence: Fence }): boolean {
    const before = this.#faults;
    this.#faults = addressFaults(state, this.#abilities()).map((fault) => ({ ...fault, fence }));
    const known = new Set(before.map(faultText));
    const found = new Set(this.#faults.map(faultText));
    for (const fault of found) if (!known.has(fault)) this.#log.error({ fault }, "this host can't serve an address");
    for (const fault of known) if (!found.has(fault)) this.#log.info({ fault }, "the fault of an address has ended");
    return !isDeepStrictEqual(before, this.#faults);
  }

  /** Returns a fault if the host has none of the state's addresses, as while it is still setting up its network. */
  unreadyFor(state: AgentState): NodeFault | undefined {
    const abilities = this.#abilities();
    const hasAny = state.addresses.some((address) => abilities.deviceOf.has(hostAddressOf(address)));
    return hasAny || state.addresses.length === 0 ? undefined : addressFaults(state, abilities)[0];
  }
}
