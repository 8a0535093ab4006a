/** Looks for the other servers of a draining host again and again, because the agent does not know when the drain will end. */
import type { OtherServer } from "../../core/api/drain.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { type FlowScope, observeSocket, type SocketEnds } from "../../core/flow/observe.ts";
import type { AgentState } from "../../core/node/state.ts";
import { findOtherServers } from "../../host/connections/other-servers.ts";
import { flowScopeOf } from "../../host/connections/served-address.ts";
import type { Clock } from "../../runtime/clock.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { servedAddress } from "./served-addresses.ts";

const intervalMs = 1_000;
/** Largest share of the time that the searches may take. */
const searchingShare = 0.02;

export class OtherServersWatch implements Disposable {
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  readonly #closed = new AbortController();
  readonly #cost = new WorkCost();
  /**
   * By private address, the clients of each public one that the host has had in this drain. Behind a gateway, they and the clients of
   * the other servers arrive at the same address. Their sockets outlast the remap.
   */
  readonly #scopes = new Map<IpAddress, FlowScope>();
  #found: readonly OtherServer[] = [];
  #dueMs = 0;

  constructor(clock: Clock, onError: (error: unknown) => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  /** Call it regularly during one drain. Starts a search if one is due, and returns the result of the last one. */
  look(state: AgentState): readonly OtherServer[] {
    for (const address of state.addresses)
      if (!this.#scopes.has(address.private))
        this.#scopes.set(address.private, flowScopeOf(servedAddress(address, state)));
    if (this.#clock.monotonicMs() >= this.#dueMs) void this.#search();
    return this.#found;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the drain has ended"));
  }

  async #search(): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    this.#dueMs = Number.POSITIVE_INFINITY;
    try {
      this.#found = await findOtherServers((ends) => this.#isDrained(ends), this.#closed.signal);
    } catch (error) {
      if (!this.#closed.signal.aborted) this.#onError(error);
    }
    const nowMs = this.#clock.monotonicMs();
    this.#dueMs = nowMs + this.#cost.periodMs(nowMs - startMs, searchingShare, intervalMs);
  }

  #isDrained({ local, localPort, remote, remotePort }: SocketEnds): boolean {
    const scope = this.#scopes.get(local);
    const socket = { local, localPort, remote, remotePort, state: "ESTABLISHED" } as const;
    return scope !== undefined && observeSocket(socket, scope) !== undefined;
  }
}
