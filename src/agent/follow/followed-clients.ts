/**
 * Knows which clients have TCP connections or UDP flows at an owner, for remaps with affinity: new traffic of these clients
 * goes to the owner, too, until some time after their last flow has ended. Keeps the kernel's set of clients up to date.
 */
import { defaultUdpPolicy, staysWithOwner, type UdpPolicy } from "../../core/api/udp-policy.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import { isSelected, type PortSelection } from "../../core/flow/port.ts";
import { addClients, type ElementChange, expireClients } from "../../host/dataplane/agent/elements.ts";

export interface Affinity {
  readonly graceMs: number;
  /** The part of the address that moves; undefined: all of it. */
  readonly moving?: PortSelection | undefined;
  readonly udp?: UdpPolicy | undefined;
}

const portValues = 65_536;

/** Only flows for which the drain waits give their client affinity. */
function givesAffinity(
  { moving, udp = defaultUdpPolicy }: Affinity,
  { protocol, port }: Pick<FlowKey, "protocol" | "port">,
): boolean {
  return isSelected(moving, protocol, port) && (protocol === "tcp" || staysWithOwner(udp, port));
}

export class FollowedClients {
  readonly #set: string;
  readonly #affinity: Affinity;
  /** Protocol and ports of each flow as one number, by client. */
  readonly #flows = new Map<IpAddress, Set<number>>();

  /** `set`: a name of names.ts. */
  constructor(set: string, affinity: Affinity) {
    this.#set = set;
    this.#affinity = affinity;
  }

  /** Takes changes of the owner's flows, and returns those of the kernel's set. */
  change(flows: readonly Pick<Flow, "key" | "state">[]): ElementChange[] {
    const changed = new Set<IpAddress>();
    for (const { key, state } of flows)
      if (givesAffinity(this.#affinity, key) && this.#note(key, state !== "closed")) changed.add(key.peer);
    const isPresent = (client: IpAddress) => this.#flows.has(client);
    const present = [...changed].filter(isPresent);
    const gone = [...changed].filter((client) => !isPresent(client));
    return [addClients(this.#set, present), expireClients(this.#set, gone, Math.ceil(this.#affinity.graceMs / 1_000))];
  }

  /** Returns whether the client's first flow has appeared or its last one has ended. */
  #note({ protocol, peer, peerPort, port }: FlowKey, isOpen: boolean): boolean {
    const flow = ((protocol === "udp" ? portValues : 0) + peerPort) * portValues + port;
    const flows = this.#flows.get(peer);
    if (isOpen) {
      if (flows === undefined) this.#flows.set(peer, new Set([flow]));
      else flows.add(flow);
      return flows === undefined;
    }
    // An earlier run of the agent may have added a client that this one does not know.
    if (flows !== undefined && (!flows.delete(flow) || flows.size > 0)) return false;
    this.#flows.delete(peer);
    return true;
  }
}
