/**
 * Finds sockets whose connection is superseded: the tracker knows a younger connection with the same addresses and
 * ports at the address's new holder. The client has dropped the old connection without closing it and has connected
 * again, so no packet will ever arrive for the old socket.
 *
 * Only this positive evidence counts. The reset that such a socket sends is dropped at the holder, which has the tuple
 * in its set of accepted handshakes.
 */

import type { FlowAnswer } from "../../core/flow/answer.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { AgentAddress } from "../../core/node/state.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketList } from "../../host/kernel/sockets/socket-list.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface SupersededSocketsParts {
  readonly instance: string;
  lookup(keys: readonly FlowKey[], signal: AbortSignal): Promise<readonly FlowAnswer[]>;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Well below the time for which the holder remembers an accepted handshake. */
const intervalMs = 2_000;
const keysMax = 1_000;
const lookupTimeoutMs = 1_000;

export class SupersededSockets {
  readonly #parts: SupersededSocketsParts;
  #dueMs = 0;
  #next = 0;

  constructor(parts: SupersededSocketsParts) {
    this.#parts = parts;
  }

  /**
   * The superseded ones among the sockets. Each call asks the tracker about at most {@link keysMax} of them, in
   * rotation.
   */
  async among(sockets: SocketList, address: AgentAddress): Promise<readonly TcpSocket[]> {
    const nowMs = this.#parts.clock.monotonicMs();
    if (sockets.length === 0 || nowMs < this.#dueMs) return [];
    this.#dueMs = nowMs + intervalMs;
    if (this.#next >= sockets.length) this.#next = 0;
    const asked = sockets.slice(this.#next, this.#next + keysMax);
    this.#next += asked.length;
    const keys = asked.map(
      ({ remote: peer, remotePort: peerPort, localPort: port }): FlowKey => ({
        address: address.address,
        protocol: "tcp",
        peer,
        peerPort,
        port,
      }),
    );
    try {
      const answers = await this.#parts.lookup(keys, this.#parts.clock.timeout(lookupTimeoutMs));
      return asked.filter((_, index) => this.#isYounger(answers[index], address));
    } catch (error) {
      this.#parts.log.warn({ error }, "could not ask the tracker about superseded connections");
      return [];
    }
  }

  #isYounger(answer: FlowAnswer | undefined, address: AgentAddress): boolean {
    if (answer?.kind !== "owned") return false;
    return answer.flow.owner !== this.#parts.instance && answer.flow.generation > address.generation;
  }
}
