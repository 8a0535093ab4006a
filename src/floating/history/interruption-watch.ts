/** Counts for each floating address the connections that ended when their server stopped. */
import type { IpAddress } from "../../core/flow/address.ts";
import { Interruptions, type OpenByPort } from "../../core/flow/interruptions.ts";
import { tcpServersAt } from "../../host/connections/listeners.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { listTcpListeners, type TcpListener } from "../../host/kernel/sockets/sock-diag.ts";
import type { Clock } from "../../runtime/clock.ts";

interface Watched {
  readonly interruptions: Interruptions;
  readonly open: OpenByPort;
}

export class InterruptionWatch {
  readonly #diag: NetlinkSocket;
  readonly #clock: Clock;
  #watched: ReadonlyMap<IpAddress, Watched> = new Map();

  constructor(diag: NetlinkSocket, clock: Clock) {
    this.#diag = diag;
    this.#clock = clock;
  }

  get isUndecided(): boolean {
    return [...this.#watched.values()].some(({ interruptions }) => interruptions.isUndecided);
  }

  countOf(address: IpAddress): number {
    return this.#watched.get(address)?.interruptions.count ?? 0;
  }

  /** Takes the latest count of each address, and forgets the other addresses. The same object again is no new count. */
  note(counts: ReadonlyMap<IpAddress, OpenByPort>): void {
    const nowMs = this.#clock.monotonicMs();
    const watched = new Map<IpAddress, Watched>();
    let sockets: readonly TcpListener[] | undefined;
    for (const [address, open] of counts) {
      const before = this.#watched.get(address);
      if (before === undefined && open.size === 0) continue;
      const interruptions = before?.interruptions ?? new Interruptions();
      watched.set(address, { interruptions, open });
      if (open === before?.open) continue;
      sockets ??= listTcpListeners(this.#diag);
      interruptions.note({ nowMs, open, listeners: tcpServersAt(address, sockets) });
    }
    this.#watched = watched;
  }
}
