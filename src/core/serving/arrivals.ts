/** Counts the clients of those listeners of one address that matter only with clients. */
import type { Protocol } from "../flow/flow.ts";
import type { Port } from "../flow/port.ts";
import { type Arrivals, type ListenerFacts, mayBeClient, withClients } from "./server-ports.ts";

type Count = Arrivals & { readonly listener: ListenerFacts };

export class ArrivalCount {
  readonly #counts: Readonly<Record<Protocol, Map<number, Count>>> = { tcp: new Map(), udp: new Map() };

  constructor(listeners: readonly ListenerFacts[]) {
    for (const listener of listeners)
      this.#counts[listener.protocol].set(listener.port, { listener, open: 0, ended: 0 });
  }

  /** Ignores other ports. */
  add(kind: keyof Arrivals, protocol: Protocol, port: number, peerPort: number): void {
    const count = this.#counts[protocol].get(port);
    if (count !== undefined && mayBeClient(protocol, peerPort)) count[kind]++;
  }

  /** The ports that have proved to be those of servers. */
  get ports(): Port[] {
    const all = [...this.#counts.tcp.values(), ...this.#counts.udp.values()];
    return withClients(all).map(({ listener }): Port => `${listener.protocol}/${listener.port}`);
  }
}
