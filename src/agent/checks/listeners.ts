/** Lists the ports at which this host waits for clients, so that a remap can warn about one that the target lacks. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import { type Port, partsOfPort, sortedPorts } from "../../core/flow/port.ts";
import { type Listener, listenersMax } from "../../core/node/status.ts";
import { clientPortMin } from "../../host/dataplane/agent/rule-scope.ts";
import { routesDirectly } from "../../host/dataplane/nft/virtual-services.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import {
  listTcpListeners,
  listUdpListeners,
  openSockDiag,
  type TcpListener,
} from "../../host/kernel/sockets/sock-diag.ts";

export const wildcards: Readonly<Record<4 | 6, IpAddress>> = { 4: "0.0.0.0" as IpAddress, 6: "::" as IpAddress };

/** UDP ports at which a host has sockets for its own needs: DHCP, NTP, multicast DNS and LLMNR. */
const housekeepingPorts = [68, 123, 546, 5353, 5355];

export class Listeners implements Disposable {
  readonly #diag = openSockDiag();
  #seen: ReadonlySet<string> = new Set();
  #report: readonly Listener[] | undefined;
  #udpPorts: readonly Port[] = [];

  /** Undefined before the first listing, and if there are too many. */
  get report(): readonly Listener[] | undefined {
    return this.#report;
  }

  /** The ports of UDP servers, without those of `own`. */
  udpServers(own: readonly number[]): readonly Port[] {
    return this.#udpPorts.filter((port) => ![...housekeepingPorts, ...own].includes(partsOfPort(port).number));
  }

  /** Lists again. Returns whether the report has changed. */
  check(): boolean {
    const found = [...ofSockets("tcp", listTcpListeners(this.#diag)), ...ofSockets("udp", this.#udp()), ...ofIpvs()];
    const all = new Map(found.map((listener) => [`${listener.port} ${listener.address}`, listener]));
    // Clients such as resolvers open many short-lived UDP sockets.
    const lasting = [...all].filter(([key, { port }]) => {
      const { protocol, number } = partsOfPort(port);
      return protocol === "tcp" || number < clientPortMin || this.#seen.has(key);
    });
    this.#seen = new Set(all.keys());
    this.#udpPorts = sortedPorts(lasting.flatMap(([, { port }]) => (partsOfPort(port).protocol === "udp" ? port : [])));
    const next = lasting.length > listenersMax ? undefined : lasting.sort().map(([, listener]) => listener);
    const changed = JSON.stringify(next) !== JSON.stringify(this.#report);
    this.#report = next;
    return changed;
  }

  [Symbol.dispose](): void {
    this.#diag[Symbol.dispose]();
  }

  #udp(): readonly TcpListener[] {
    try {
      return listUdpListeners(this.#diag);
    } catch (error) {
      if (error instanceof KernelError) return [];
      throw error;
    }
  }
}

function ofSockets(protocol: Protocol, sockets: readonly TcpListener[]): Listener[] {
  return sockets
    .filter(({ local, localPort }) => localPort > 0 && !local.startsWith("127.") && local !== "::1")
    .flatMap(({ local, localPort, isWildcard, families }) =>
      (isWildcard ? families.map((family) => wildcards[family]) : [local]).map(
        (address): Listener => ({ port: `${protocol}/${localPort}`, address }),
      ),
    );
}

function ofIpvs(): Listener[] {
  return listIpvsServices().flatMap((each): Listener[] => {
    if ("mark" in each.service || each.service.port === 0) return [];
    const { protocol, port, address } = each.service;
    return [{ port: `${protocol}/${port}`, address, ...(routesDirectly(each) && { directRouting: true }) }];
  });
}
