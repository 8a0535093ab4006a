/**
 * Looks up packets that belong to no connection known to this host. The kernel passes on a copy of each header, the
 * agent asks the tracker, and a flow of a followed owner enters that owner's set. The kernel has already handled the
 * packet itself by the policy for unknown packets.
 *
 * A single packet is looked up at once. Packets that arrive during a look-up or shortly after it share the next one.
 */

import type { FlowAnswer } from "../../core/flow/answer.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import { flowKeyText } from "../../core/flow/flow.ts";
import type { AgentState } from "../../core/node/state.ts";
import { addingEntriesMax, logGroups } from "../../host/dataplane/nft/names.ts";
import { parseTcpPacket } from "../../host/dataplane/packets/packet.ts";
import type { Logger } from "../../runtime/log.ts";
import { BoundedQueue } from "../../runtime/queue.ts";
import { sleep } from "../../runtime/retry.ts";
import { type FlowSetsKernel, FlowWriter } from "./flow-writer.ts";

export interface UnknownPacketsParts {
  /** The tracker's answers, in the order of the keys. */
  lookup(keys: readonly FlowKey[], signal: AbortSignal): Promise<readonly FlowAnswer[]>;
  readonly kernel: FlowSetsKernel;
  readonly log: Logger;
}

/** Largest number of waiting look-ups. Further packets are not looked up, but their senders retransmit them. */
const waitingMax = addingEntriesMax;
/** A call costs half a millisecond of processor time, whatever it asks. The pause bounds what a scan can cause. */
const pauseMs = 4;

/** The kernel would wait at least 10 ms for further packets, so it hands over each by itself. */
export const unknownPacketLog = { groups: [logGroups.unknown], gatherPackets: 1 } as const;

export class UnknownPackets {
  readonly #parts: UnknownPacketsParts;
  readonly #writer: FlowWriter;
  readonly #waiting = new BoundedQueue<FlowKey>(waitingMax);
  #state: AgentState | undefined;
  dropped = 0;

  constructor(parts: UnknownPacketsParts) {
    this.#parts = parts;
    this.#writer = new FlowWriter(parts.kernel, parts.log);
  }

  watch(state: AgentState): void {
    this.#state = state;
  }

  /** Takes a header copy that starts with the IP header. */
  onPacket(header: Uint8Array): void {
    const packet = parseTcpPacket(header);
    const address = this.#state?.addresses.find((candidate) => candidate.private === packet?.destination);
    if (packet === undefined || address === undefined) return;
    const { source: peer, sourcePort: peerPort, destinationPort: port } = packet;
    if (!this.#waiting.push({ address: address.address, protocol: "tcp", peer, peerPort, port })) this.dropped++;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const taken = await this.#waiting.takeAll(signal);
      const keys = [...new Map(taken.map((key) => [flowKeyText(key), key])).values()];
      try {
        const answers = await this.#parts.lookup(keys, signal);
        this.#learn(answers.flatMap((answer) => (answer.kind === "owned" ? [answer.flow] : [])));
      } catch (error) {
        signal.throwIfAborted();
        this.#parts.log.warn({ error, keys: keys.length }, "could not ask the tracker about unknown packets");
      }
      await sleep(pauseMs, signal);
    }
  }

  #learn(flows: readonly Flow[]): void {
    for (const address of this.#state?.addresses ?? []) {
      for (const follow of address.follows) {
        const owned = flows.filter((flow) => flow.key.address === address.address && flow.owner === follow.owner);
        this.#writer.write(follow.link, owned);
      }
    }
  }
}
