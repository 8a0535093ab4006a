/** Reads single sockets and tracking entries of this host, and scans its sockets. */

import type { ConntrackRecord, SocketEnds, SocketRecord, Tuple } from "../../core/flow/observe.ts";
import {
  createConntrack,
  deleteConntrack,
  entryTimeouts,
  openConntrack,
  readConntrack,
} from "../../host/kernel/conntrack/conntrack.ts";
import { openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import { findTcpSocket, scanTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import { processorMs } from "../../runtime/processor-budget.ts";
import type { Lookups } from "./listings.ts";

/** The kernel leaves out the others, of which a busy host has many more. */
const scannedStates = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT", "LAST_ACK", "CLOSING"] as const;
const listenersMsMax = 5_000;

export class HostLookups implements Lookups, Disposable {
  readonly #resources = new DisposableStack();
  readonly #conntrack = this.#resources.use(openConntrack());
  readonly #diag = this.#resources.use(openSockDiag());
  /** The kernel finds a socket that is bound to a device or a VRF only if the request names that device. */
  #devices = { ofConnections: new Set<number>(), ofListeners: new Set<number>(), listenersMs: -Infinity };

  readonly timeouts = entryTimeouts;

  socket(ends: SocketEnds): SocketRecord | undefined {
    const devices = this.#boundDevices();
    // A request that names a device finds unbound sockets too.
    for (const device of devices.length === 0 ? [0] : devices) {
      const socket = findTcpSocket(this.#diag, ends, device);
      if (socket !== undefined) return socket;
    }
    return undefined;
  }

  entry(original: Tuple): ConntrackRecord | undefined {
    return readConntrack(this.#conntrack, { protocol: "tcp", original });
  }

  removeEntry(entry: ConntrackRecord): void {
    deleteConntrack(this.#conntrack, entry);
  }

  reverseEntry(entry: ConntrackRecord): void {
    const { protocol, original, reply, mark } = entry;
    const timeoutSeconds = entryTimeouts().established;
    if (deleteConntrack(this.#conntrack, entry) === "done")
      createConntrack(this.#conntrack, { protocol, original: reply, reply: original, mark, timeoutSeconds });
  }

  *scan(visit: (socket: SocketRecord) => void): Generator<void> {
    const bound = new Set<number>();
    yield* scanTcpSockets({ states: scannedStates }, (row) => {
      if (row.device !== 0) bound.add(row.device);
      visit(row);
    });
    this.#devices.ofConnections = bound;
  }

  processorMs(): number {
    return processorMs();
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #boundDevices(): readonly number[] {
    const devices = this.#devices;
    if (performance.now() - devices.listenersMs > listenersMsMax) {
      devices.listenersMs = performance.now();
      devices.ofListeners = new Set();
      Array.from(
        scanTcpSockets({ states: ["LISTEN"] }, ({ device }) => device !== 0 && devices.ofListeners.add(device)),
      );
    }
    const { ofListeners, ofConnections } = devices;
    return ofListeners.size + ofConnections.size === 0 ? [] : [...new Set([...ofListeners, ...ofConnections])];
  }
}
