/**
 * Open connections that the trackers must not know, because the rules would follow them: those that a source opens during its
 * drain, and UDP flows that move with their floating address. Nobody could close them after the agent's crash. So they wait
 * here, and get both events at their end.
 */

import type { IpAddress } from "../flow/address.ts";
import { type FlowKey, flowKeyText } from "../flow/flow.ts";
import type { Beginning } from "../flow/lifecycle.ts";

export interface SideFlow extends Beginning {
  readonly key: FlowKey;
  readonly isFound: boolean;
}

const sideFlowsMax = 200_000;

export class SideFlows {
  readonly #addresses = new Map<IpAddress, Map<string, SideFlow>>();
  readonly #capacity: number;
  #size = 0;

  constructor(capacity: number = sideFlowsMax) {
    this.#capacity = capacity;
  }

  /** A known flow keeps its time. Returns false if there is no room. */
  add(flow: SideFlow): boolean {
    const [flows = new Map<string, SideFlow>(), name] = [this.#addresses.get(flow.key.address), flowKeyText(flow.key)];
    if (flows.has(name)) return true;
    if (this.#size === this.#capacity) return false;
    this.#addresses.set(flow.key.address, flows.set(name, flow));
    this.#size++;
    return true;
  }

  take(key: FlowKey): SideFlow | undefined {
    if (this.#size === 0) return undefined;
    const flows = this.#addresses.get(key.address);
    const name = flowKeyText(key);
    const flow = flows?.get(name);
    if (flows?.delete(name)) this.#size--;
    return flow;
  }

  /** Removes the flows of all other addresses, and returns them. */
  takeExcept(kept: readonly IpAddress[]): SideFlow[] {
    return [...this.#addresses].flatMap(([address, flows]) => {
      if (kept.includes(address)) return [];
      this.#addresses.delete(address);
      this.#size -= flows.size;
      return [...flows.values()];
    });
  }
}
