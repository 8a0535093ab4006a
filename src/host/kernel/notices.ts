/** Waits until any program changes nftables, or the host's devices, addresses, routing rules or sysctls of devices. */
import { NetlinkSocket, netlinkFamily } from "./netlink/netlink.ts";
import { RoutingEvents } from "./routing/routing-events.ts";

/** NFNLGRP_NFTABLES. While it has a subscriber, the kernel describes each changed element of a set. */
const nftablesGroup = 7;
const bufferBytes = 4_096;

export class KernelNotices implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #nftables = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter, { groups: [nftablesGroup] }));
  readonly #routing = this.#resources.use(new RoutingEvents());
  readonly #closed = new AbortController();
  /** Resolves at the first change after the constructor, or when this object is disposed of. */
  readonly first: Promise<void>;

  constructor() {
    const { signal } = this.#closed;
    this.#nftables.setReceiveBuffer(bufferBytes);
    this.first = Promise.race([this.#nftables.readable(signal), this.#routing.next(signal)]).catch(() => undefined);
  }

  [Symbol.dispose](): void {
    this.#closed.abort();
    this.#resources.dispose();
  }
}
