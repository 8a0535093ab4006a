/** Keeps the tc filters of src/host/dataplane/agent/reentry-rules.ts in the kernel. */
import { isDeepStrictEqual } from "node:util";
import type { Link } from "../../core/node/state.ts";
import { reentryDevices } from "../../host/dataplane/agent/reentry-rules.ts";
import { type MarkLayout, reentryMark } from "../../host/dataplane/nft/mark.ts";
import { countRedirects, type Redirect, setRedirects } from "../../host/kernel/devices/loopback-redirects.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import type { NetworkListing } from "./host-network.ts";

export class Reentries {
  readonly #socket: NetlinkSocket;
  readonly #marks: MarkLayout;
  readonly #warn: (message: string) => void;
  /** Undefined: an earlier run may have left filters. */
  #wanted: readonly Redirect[] | undefined;
  #devices: readonly string[] = [];

  constructor(socket: NetlinkSocket, marks: MarkLayout, warn: (message: string) => void) {
    this.#socket = socket;
    this.#marks = marks;
    this.#warn = warn;
  }

  /** Those for which the kernel has a filter. */
  get devices(): readonly string[] {
    return this.#devices;
  }

  keep(links: readonly Link[], network: NetworkListing): void {
    const names = reentryDevices(links, network);
    const wanted = network.devices
      .filter(({ name }) => names.includes(name))
      .map(({ index }, slot) => ({ mark: reentryMark(this.#marks, slot), mask: this.#marks.mask, deviceIndex: index }));
    const isIntact =
      this.#devices.length === 0 ||
      (isDeepStrictEqual(names, this.#devices) && countRedirects(this.#socket) === names.length);
    if (isIntact && isDeepStrictEqual(wanted, this.#wanted)) return;
    this.#wanted = wanted;
    this.#devices = [];
    try {
      setRedirects(this.#socket, wanted);
      this.#devices = names;
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
      this.#warn(
        `this host's firewall sees new connections at the channel's interface, not at the clients': ${error.message}`,
      );
    }
  }
}
