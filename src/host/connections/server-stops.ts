/** Gathers for src/core/flow/server-stop.ts what the kernel shows of the servers of watched connections. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { ServerStop } from "../../core/flow/server-stop.ts";
import { accepts } from "../../core/serving/judge.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { listConnectionsOfPort, listTcpListeners } from "../kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import { type HostListener, listenersOfSockets } from "./listeners.ts";

/** The servers of this host at one moment. It asks the kernel only once for each fact, however many addresses need it. */
export class ServersLook {
  readonly nowMs: number;
  readonly #diag: NetlinkSocket;
  readonly #isHookRecent: () => boolean;
  readonly #established = new Map<number, readonly TcpSocket[]>();
  #listeners: ReadonlyMap<number, readonly HostListener[]> | undefined;
  #isAsked: boolean | undefined;

  constructor(diag: NetlinkSocket, nowMs: number, isHookRecent: () => boolean) {
    this.#diag = diag;
    this.nowMs = nowMs;
    this.#isHookRecent = isHookRecent;
  }

  /** Docker listens at each published port while its container runs. */
  listenersAt(address: IpAddress, port: number): readonly number[] {
    this.#listeners ??= Map.groupBy(listenersOfSockets("tcp", listTcpListeners(this.#diag)), (one) => one.port);
    const all = this.#listeners.get(port) ?? [];
    return all.flatMap((one) => (one.via === "socket" && accepts(one.address, address) ? [one.inode] : []));
  }

  /** A socket leaves the state "established" when its process ends. */
  establishedAt(address: IpAddress, port: number): readonly TcpSocket[] {
    const all = this.#established.get(port) ?? listConnectionsOfPort(this.#diag, port);
    this.#established.set(port, all);
    return all.filter(({ local, localPort }) => local === address && localPort === port);
  }

  isAsked(): boolean {
    this.#isAsked ??= this.#isHookRecent();
    return this.#isAsked;
  }
}

/** The kernel's count for each port of an address: the connections that the server has closed without an answer just before. */
export type Closes = (port: number) => number;

const clientOf = (address: IpAddress, port: number): string => `${address} ${port}`;

/** The servers of the watched connections of one address. */
export class ServerStops {
  readonly #address: IpAddress;
  readonly #ports = new Map<number, { readonly stop: ServerStop; readonly clients: Set<string> }>();

  constructor(address: IpAddress) {
    this.#address = address;
  }

  /** The connections that ended because their server stopped. */
  get count(): number {
    return [...this.#ports.values()].reduce((sum, { stop }) => sum + stop.count, 0);
  }

  get isUndecided(): boolean {
    return [...this.#ports.values()].some(({ stop }) => stop.isUndecided);
  }

  /** A port without a listener has no server, as that of a connection which this host has opened. */
  add(flows: readonly FlowKey[], look: ServersLook, closes: Closes): void {
    for (const [port, all] of Map.groupBy(flows, (flow) => flow.port)) {
      const first = { nowMs: look.nowMs, closes: closes(port), listeners: look.listenersAt(this.#address, port) };
      if (first.listeners.length === 0) continue;
      const watched = this.#ports.get(port) ?? { stop: new ServerStop(first), clients: new Set<string>() };
      this.#ports.set(port, watched);
      for (const { peer, peerPort } of all) watched.clients.add(clientOf(peer, peerPort));
    }
  }

  note(look: ServersLook, closes: Closes): void {
    for (const [port, { stop, clients }] of this.#ports)
      stop.note({
        nowMs: look.nowMs,
        closes: closes(port),
        listeners: look.listenersAt(this.#address, port),
        // A restarted server may have other clients, such as a health check.
        isServing: () =>
          look.establishedAt(this.#address, port).some((one) => clients.has(clientOf(one.remote, one.remotePort))),
        isAsked: () => look.isAsked(),
      });
  }
}
