/**
 * Tells whether a provider still brings clients' packets to the source of a remap (SPEC X4). Its API may show the target long
 * before they move. If the clients are quiet, keep-alive packets make some of them answer.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentAddress, AgentState, LinkId } from "../../core/node/state.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { oldPathLink } from "../../host/dataplane/agent/edge-rules.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AgentPart } from "../agent-part.ts";

export interface OldPathWatchParts {
  /** The number of packets that the edge has brought for the address of this link. */
  packets(link: LinkId): bigint;
  /** Sends keep-alive packets on a few connections of the address. */
  provoke(address: AgentAddress, state: AgentState, signal: AbortSignal): Promise<void>;
  readonly clock: Clock;
  readonly log: Logger;
}

const roundMs = 500;
/**
 * After this many rounds without a packet, the old path counts as unused. Replies to clients that only listen are lost meanwhile.
 * A time would pass during a pause of the agent, too, when nobody provokes packets.
 */
const quietRoundsMax = 4;

interface Watch {
  readonly link: LinkId;
  readonly ended: AbortController;
  packets: bigint;
  quietRounds: number;
  dueMs: number;
  isProvoking: boolean;
}

export class OldPathWatch implements AgentPart, Disposable {
  readonly #parts: OldPathWatchParts;
  readonly #watches = new Map<IpAddress, Watch>();
  #state: AgentState | undefined;

  constructor(parts: OldPathWatchParts) {
    this.#parts = parts;
  }

  sync(state: AgentState): void {
    this.#state = state;
    const wanted = new Map(state.addresses.map((address) => [address.address, oldPathLink(address)]));
    for (const [address, { link, ended }] of this.#watches) {
      if (wanted.get(address) === link) continue;
      ended.abort(new Error("the flip has ended"));
      this.#watches.delete(address);
    }
    const dueMs = this.#parts.clock.monotonicMs() + roundMs;
    for (const [address, link] of wanted) {
      if (link === undefined || this.#watches.has(address)) continue;
      const ended = new AbortController();
      this.#watches.set(address, { link, ended, packets: 0n, quietRounds: 0, dueMs, isProvoking: false });
    }
  }

  tick(): boolean {
    const state = this.#state;
    if (state === undefined || this.#watches.size === 0) return false;
    const before = this.#inUse().join();
    for (const address of state.addresses) {
      const watch = this.#watches.get(address.address);
      if (watch !== undefined) this.#advance(watch, address, state);
    }
    return this.#inUse().join() !== before;
  }

  report(): Partial<NodeStatus> {
    const oldPathsInUse = this.#inUse();
    return oldPathsInUse.length === 0 ? {} : { oldPathsInUse };
  }

  [Symbol.dispose](): void {
    for (const { ended } of this.#watches.values()) ended.abort(new Error("the agent is stopping"));
    this.#watches.clear();
  }

  #inUse(): IpAddress[] {
    return [...this.#watches].flatMap(([address, { quietRounds }]) => (quietRounds < quietRoundsMax ? address : []));
  }

  #advance(watch: Watch, address: AgentAddress, state: AgentState): void {
    const { clock, log } = this.#parts;
    if (watch.isProvoking || clock.monotonicMs() < watch.dueMs) return;
    const packets = this.#parts.packets(watch.link);
    watch.quietRounds = packets === watch.packets ? watch.quietRounds + 1 : 0;
    watch.packets = packets;
    watch.dueMs = clock.monotonicMs() + roundMs;
    if (watch.quietRounds === 0) return;
    const { signal } = watch.ended;
    watch.isProvoking = true;
    void this.#parts
      .provoke(address, state, signal)
      .catch((error: unknown) => {
        if (!signal.aborted) log.warn({ error, address: address.address }, "could not send keep-alive packets");
      })
      .finally(() => {
        watch.isProvoking = false;
      });
  }
}
