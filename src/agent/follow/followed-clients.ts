/**
 * Knows which clients have connections at an owner, for remaps with affinity: new connections of these clients go to the
 * owner, too, until some time after their last one has ended. Keeps the kernel's set of clients up to date.
 */
import { addClients, expireClients } from "../../dataplane/agent/elements.ts";
import type { IpAddress } from "../../flow/address.ts";
import type { Flow, FlowKey } from "../../flow/flow.ts";

const portBits = 65_536;

export class FollowedClients {
  readonly #set: string;
  readonly #graceSeconds: number;
  /** Both ports of each connection, by client. */
  readonly #connections = new Map<IpAddress, Set<number>>();

  /** `set`: name of the kernel's set. */
  constructor(set: string, graceMs: number) {
    this.#set = set;
    this.#graceSeconds = Math.ceil(graceMs / 1_000);
  }

  /** Takes changes of the owner's flows, and returns the commands that update the kernel's set. */
  change(flows: readonly Pick<Flow, "key" | "state">[]): string {
    const changed = new Set<IpAddress>();
    for (const { key, state } of flows) if (this.#note(key, state !== "closed")) changed.add(key.peer);
    const isPresent = (client: IpAddress) => this.#connections.has(client);
    const present = [...changed].filter(isPresent);
    const gone = [...changed].filter((client) => !isPresent(client));
    return addClients(this.#set, present) + expireClients(this.#set, gone, this.#graceSeconds);
  }

  /** Returns whether the client's first connection has appeared or its last one has ended. */
  #note({ peer, peerPort, port }: FlowKey, isOpen: boolean): boolean {
    const ports = peerPort * portBits + port;
    const connections = this.#connections.get(peer);
    if (isOpen) {
      if (connections === undefined) this.#connections.set(peer, new Set([ports]));
      else connections.add(ports);
      return connections === undefined;
    }
    // An earlier run of the agent may have added a client that this one does not know.
    if (connections !== undefined && (!connections.delete(ports) || connections.size > 0)) return false;
    this.#connections.delete(peer);
    return true;
  }
}
