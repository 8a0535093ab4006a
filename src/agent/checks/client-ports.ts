/** Finds in the agent's flows the listeners at which clients arrive, among those that matter only with clients. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import type { Port } from "../../core/flow/port.ts";
import { ArrivalCount } from "../../core/serving/arrivals.ts";
import { type Destination, type ListenerFacts, usuallyNeedsClients } from "../../core/serving/server-ports.ts";
import type { Clock } from "../../runtime/clock.ts";

export interface ClientPortsParts {
  flowsOf(address: IpAddress): Iterable<Flow>;
  readonly clock: Pick<Clock, "monotonicMs">;
}

/** A public address of this host. */
export interface Arrival {
  readonly address: IpAddress;
  readonly destination: Destination;
}

interface Watched {
  readonly destination: IpAddress;
  /** When each port last had clients. */
  readonly seenMs: Map<Port, number>;
  tcpPorts: ReadonlySet<number>;
  /** The newest ends of connections at each of these ports. */
  readonly ends: Map<number, { readonly peerPort: number; readonly atMs: number }[]>;
  /** A reading of the flows that the next update continues. */
  round?: { readonly flows: Iterator<Flow>; readonly count: ArrivalCount } | undefined;
}

/** A port counts for this long after its last client, unless its listener closes. */
export const memoryMs = 3_600_000;
const endsKeptMs = 60_000;
const endsKeptMax = 8;
/** They take a few milliseconds. */
export const flowsPerUpdate = 5_000;

export class ClientPorts {
  readonly #parts: ClientPortsParts;
  #watched: ReadonlyMap<IpAddress, Watched> = new Map();

  constructor(parts: ClientPortsParts) {
    this.#parts = parts;
  }

  /** Takes a client's TCP connection that has ended in order. A short one is over before an update reads the flows. */
  onEnded({ address, port, peerPort }: FlowKey): void {
    const watched = this.#watched.get(address);
    // The next update may be the first that lists the port's server.
    if (watched === undefined || !(watched.tcpPorts.has(port) || usuallyNeedsClients("tcp", port))) return;
    const others = watched.ends.get(port)?.filter((end) => end.peerPort !== peerPort) ?? [];
    watched.ends.set(port, [...others, { peerPort, atMs: this.#parts.clock.monotonicMs() }].slice(-endsKeptMax));
  }

  /** Returns, for each port with clients, the destinations at which they arrive. */
  update(
    arrivals: readonly Arrival[],
    listenersAt: (destination: Destination) => readonly ListenerFacts[],
  ): ReadonlyMap<Port, readonly IpAddress[]> {
    const next = new Map<IpAddress, Watched>();
    const found = new Map<Port, IpAddress[]>();
    for (const { address, destination } of arrivals) {
      const listeners = listenersAt(destination);
      const known = this.#watched.get(address);
      const watched: Watched =
        known?.destination === destination.address
          ? known
          : { destination: destination.address, seenMs: new Map(), tcpPorts: new Set(), ends: new Map() };
      next.set(address, watched);
      if (listeners.length > 0) this.#read(address, watched, listeners, Math.ceil(flowsPerUpdate / arrivals.length));
      this.#forget(watched, listeners);
      for (const port of watched.seenMs.keys()) found.set(port, [...(found.get(port) ?? []), destination.address]);
    }
    this.#watched = next;
    return found;
  }

  #read(address: IpAddress, watched: Watched, listeners: readonly ListenerFacts[], flowsMax: number): void {
    const nowMs = this.#parts.clock.monotonicMs();
    watched.round ??= { flows: this.#parts.flowsOf(address)[Symbol.iterator](), count: new ArrivalCount(listeners) };
    const { flows, count } = watched.round;
    for (let read = 0; read < flowsMax && watched.round !== undefined; read++) {
      const step = flows.next();
      if (step.done === true) watched.round = undefined;
      else if (step.value.state === "open" && step.value.direction !== "out")
        count.add("open", step.value.key.protocol, step.value.key.port, step.value.key.peerPort);
    }
    const brief = new ArrivalCount(listeners);
    for (const [port, ends] of watched.ends)
      for (const { peerPort, atMs } of ends) if (nowMs - atMs < endsKeptMs) brief.add("ended", "tcp", port, peerPort);
    // Only a complete count tells a UDP server from the sockets of calls.
    const lasting = count.ports.filter((port) => watched.round === undefined || port.startsWith("tcp/"));
    for (const port of [...lasting, ...brief.ports]) watched.seenMs.set(port, nowMs);
  }

  #forget(watched: Watched, listeners: readonly ListenerFacts[]): void {
    const nowMs = this.#parts.clock.monotonicMs();
    if (listeners.length === 0) watched.round = undefined;
    const listening = new Set(listeners.map(({ protocol, port }) => `${protocol}/${port}`));
    watched.tcpPorts = new Set(listeners.flatMap(({ protocol, port }) => (protocol === "tcp" ? port : [])));
    for (const port of watched.ends.keys()) if (!watched.tcpPorts.has(port)) watched.ends.delete(port);
    for (const [port, seenMs] of watched.seenMs)
      if (!listening.has(port) || nowMs - seenMs >= memoryMs) watched.seenMs.delete(port);
  }
}
