/** Notices that a drain's hook has ended a server. Its open connections break then, although they look as if it had closed them. */
import { type Port, sortedPorts } from "../../core/flow/port.ts";
import { needsClientsAmong } from "../../core/serving/server-ports.ts";
import { listListeners, readEphemeralPorts } from "../connections/listeners.ts";
import { openConntrack } from "../kernel/conntrack/conntrack.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";

export interface ListenerSource {
  /** Undefined if the host can't tell now. */
  serverPorts(): readonly Port[] | undefined;
  monotonicMs(): number;
}

/** A port must be missing at two looks in a row, because a reload may close a listener for a moment. */
const pauseMs = 400;
/** A service manager stops the server within this time after the hook. */
const afterHookMs = 10_000;

export class ListenerWatch {
  readonly #source: ListenerSource;
  readonly #before: readonly Port[];
  #missing: readonly Port[] = [];
  #vanished: readonly Port[] = [];
  #dueMs = 0;
  #endMs = Number.POSITIVE_INFINITY;

  /** Create it just before the hook runs. */
  constructor(source: ListenerSource) {
    this.#source = source;
    this.#before = source.serverPorts() ?? [];
  }

  /** Call it regularly once the hook has ended. Returns the ports that have lost their listener. */
  look(): readonly Port[] {
    const nowMs = this.#source.monotonicMs();
    this.#endMs = Math.min(this.#endMs, nowMs + afterHookMs);
    if (nowMs < this.#dueMs || nowMs > this.#endMs) return this.#vanished;
    this.#dueMs = nowMs + pauseMs;
    const present = this.#source.serverPorts() ?? this.#before;
    const missing = this.#before.filter((port) => !present.includes(port));
    // A server that has come back has lost its connections all the same.
    this.#vanished = sortedPorts([...this.#vanished, ...missing.filter((port) => this.#missing.includes(port))]);
    this.#missing = missing;
    return this.#vanished;
  }
}

/** It leaves out the sockets that may come and go by themselves. */
export const hostListeners: ListenerSource = {
  serverPorts() {
    try {
      using diag = openSockDiag();
      using netfilter = openConntrack();
      const listeners = listListeners({ diag, netfilter });
      const needsClients = needsClientsAmong(listeners, readEphemeralPorts());
      return listeners.filter((one) => !needsClients(one)).map(({ protocol, port }): Port => `${protocol}/${port}`);
    } catch (error) {
      if (error instanceof KernelError) return undefined;
      throw error;
    }
  },
  monotonicMs: () => performance.now(),
};
