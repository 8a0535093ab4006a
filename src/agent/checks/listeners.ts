/** Lists the ports at which this host waits for clients, for the judge of src/core/serving and for checks. */

import { listenersMax, type Port, partsOfPort, sortedPorts } from "../../core/flow/port.ts";
import type { Listener } from "../../core/node/status.ts";
import { accepts, everyPort, type HostPorts } from "../../core/serving/judge.ts";
import { isHousekeepingPort } from "../../core/serving/server-ports.ts";
import type { CheckedHost } from "../../host/checks/check-end.ts";
import { findLateServers, latePortsOf } from "../../host/connections/late-servers.ts";
import {
  describerOf,
  type HostListener,
  listenersOfSockets,
  listListeners,
  readEphemeralPorts,
  sorterOf,
} from "../../host/connections/listeners.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { rulesetGeneration } from "../../host/kernel/nftables/forward-filters.ts";
import { type NatRule, publishedBy, readNatRules } from "../../host/kernel/nftables/published-ports.ts";
import { listTcpListeners, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import type { Arrival, ClientPorts } from "./client-ports.ts";

/** A remap changes the ruleset all the time. The agent waits this many times as long as its last reading of the rules took. */
const rulesPauseFactor = 200;
/** A server may start without a socket. Time between two searches for those while the listeners stay the same. */
const lateSearchMs = 30_000;

export class Listeners implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #sockets = { diag: this.#resources.use(openSockDiag()), netfilter: this.#resources.use(openConntrack()) };
  #nat: { rules: NatRule[]; generation: number | undefined; dueMs: number } | undefined;
  #seen: ReadonlySet<string> = new Set();
  #report: readonly Listener[] | undefined;
  #withoutSocket: readonly HostListener[] = [];
  #late: { readonly ports: readonly Port[]; readonly after: string; readonly dueMs: number } = {
    ports: [],
    after: "",
    dueMs: 0,
  };
  #udpPorts: readonly Port[] = [];
  readonly #clients: ClientPorts;

  constructor(clients: ClientPorts) {
    this.#clients = clients;
  }

  /** Empty before the first listing, and if there are too many listeners. */
  get report(): HostPorts {
    return this.#report === undefined ? {} : { listeners: this.#report, latePorts: this.#late.ports };
  }

  /** Lists the TCP sockets again. The rest is that of the last listing. */
  forCheck(): CheckedHost {
    const sockets = listenersOfSockets("tcp", listTcpListeners(this.#sockets.diag));
    return { listeners: [...sockets, ...this.#withoutSocket], natRules: this.#nat?.rules ?? [] };
  }

  /** The ports of UDP servers, without those of `own`. */
  udpServers(own: readonly number[]): readonly Port[] {
    return this.#udpPorts.filter((port) => {
      const { number } = partsOfPort(port);
      return !isHousekeepingPort("udp", number) && !own.includes(number);
    });
  }

  /** Lists again. Returns whether the report has changed. */
  check(arrivals: readonly Arrival[]): boolean {
    const before = JSON.stringify(this.report);
    const listed = listListeners(this.#sockets, publishedBy(this.#natRules()));
    this.#withoutSocket = listed.filter(({ via }) => via !== "socket");
    const found = this.#describe(listed, arrivals);
    const isEphemeral = readEphemeralPorts();
    const all = new Map(found.map((listener) => [`${listener.port} ${listener.address}`, listener]));
    // Clients such as resolvers open many short-lived UDP sockets.
    const lasting = [...all].filter(([key, { port, clientsAt }]) => {
      const { protocol, number } = partsOfPort(port);
      return protocol === "tcp" || !isEphemeral(protocol, number) || this.#seen.has(key) || clientsAt !== undefined;
    });
    this.#seen = new Set(all.keys());
    this.#udpPorts = sortedPorts(lasting.flatMap(([, { port }]) => (partsOfPort(port).protocol === "udp" ? port : [])));
    const next = lasting.length > listenersMax ? undefined : lasting.sort().map(([, listener]) => listener);
    this.#searchLate(listed.filter(({ protocol, port }) => !isEphemeral(protocol, port)));
    this.#report = next;
    return JSON.stringify(this.report) !== before;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #describe(listed: readonly HostListener[], arrivals: readonly Arrival[]): Listener[] {
    const sort = sorterOf(listed);
    const used = this.#clients.update(arrivals, (destination) => sort(destination).needingClients);
    return listed
      .filter(({ port }) => port !== everyPort)
      .map(describerOf(listed))
      .map((listener) => {
        const clientsAt = used.get(listener.port)?.filter((address) => accepts(listener.address, address)) ?? [];
        return clientsAt.length === 0 ? listener : { ...listener, clientsAt };
      });
  }

  /** The search reads a file of each process, so the tunnel of a remap or a client's socket does not start one. */
  #searchLate(listeners: readonly HostListener[]): void {
    const after = listeners
      .map(({ protocol, port, address }) => `${protocol} ${port} ${address}`)
      .sort()
      .join();
    if (after === this.#late.after && performance.now() < this.#late.dueMs) return;
    const ports = latePortsOf(findLateServers(this.#sockets.diag)).slice(0, listenersMax);
    this.#late = { ports, after, dueMs: performance.now() + lateSearchMs };
  }

  #natRules(): readonly NatRule[] {
    const startMs = performance.now();
    const generation = rulesetGeneration(this.#sockets.netfilter);
    const last = this.#nat;
    if (last !== undefined && (last.generation === generation || startMs < last.dueMs)) return last.rules;
    const rules = readNatRules(this.#sockets.netfilter);
    this.#nat = { rules, generation, dueMs: startMs + rulesPauseFactor * (performance.now() - startMs) };
    return rules;
  }
}
