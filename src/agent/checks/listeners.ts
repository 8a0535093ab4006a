/** Lists the ports at which this host waits for clients, so that a remap can warn about one that the target lacks. */

import { type Port, partsOfPort, sortedPorts } from "../../core/flow/port.ts";
import { type Listener, listenersMax } from "../../core/node/status.ts";
import {
  everyPort,
  type HostListener,
  isHousekeepingPort,
  listListeners,
  readEphemeralPorts,
} from "../../host/connections/listeners.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { rulesetGeneration } from "../../host/kernel/nftables/forward-filters.ts";
import { type PublishedPort, readPublishedPorts } from "../../host/kernel/nftables/published-ports.ts";
import { openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";

/** A remap changes the ruleset all the time. The agent waits this many times as long as its last reading of the rules took. */
const rulesPauseFactor = 200;

export class Listeners implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #sockets = { diag: this.#resources.use(openSockDiag()), netfilter: this.#resources.use(openConntrack()) };
  #published: { ports: PublishedPort[]; generation: number | undefined; dueMs: number } | undefined;
  #seen: ReadonlySet<string> = new Set();
  #report: readonly Listener[] | undefined;
  #udpPorts: readonly Port[] = [];

  /** Undefined before the first listing, and if there are too many. */
  get report(): readonly Listener[] | undefined {
    return this.#report;
  }

  /** The ports of UDP servers, without those of `own`. */
  udpServers(own: readonly number[]): readonly Port[] {
    return this.#udpPorts.filter((port) => {
      const { number } = partsOfPort(port);
      return !isHousekeepingPort("udp", number) && !own.includes(number);
    });
  }

  /** Lists again. Returns whether the report has changed. */
  check(): boolean {
    const found = listListeners(this.#sockets, this.#publishedPorts())
      .filter(({ port }) => port !== everyPort)
      .map(reportOf);
    const isEphemeral = readEphemeralPorts();
    const all = new Map(found.map((listener) => [`${listener.port} ${listener.address}`, listener]));
    // Clients such as resolvers open many short-lived UDP sockets.
    const lasting = [...all].filter(([key, { port }]) => {
      const { protocol, number } = partsOfPort(port);
      return protocol === "tcp" || !isEphemeral(protocol, number) || this.#seen.has(key);
    });
    this.#seen = new Set(all.keys());
    this.#udpPorts = sortedPorts(lasting.flatMap(([, { port }]) => (partsOfPort(port).protocol === "udp" ? port : [])));
    const next = lasting.length > listenersMax ? undefined : lasting.sort().map(([, listener]) => listener);
    const changed = JSON.stringify(next) !== JSON.stringify(this.#report);
    this.#report = next;
    return changed;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #publishedPorts(): readonly PublishedPort[] {
    const startMs = performance.now();
    const generation = rulesetGeneration(this.#sockets.netfilter);
    const last = this.#published;
    if (last !== undefined && (last.generation === generation || startMs < last.dueMs)) return last.ports;
    const ports = readPublishedPorts(this.#sockets.netfilter);
    this.#published = { ports, generation, dueMs: startMs + rulesPauseFactor * (performance.now() - startMs) };
    return ports;
  }
}

function reportOf(listener: HostListener): Listener {
  const { protocol, port, address } = listener;
  const isDirect = listener.via === "ipvs" && listener.directRouting;
  return { port: `${protocol}/${port}`, address, ...(isDirect && { directRouting: true }) };
}
