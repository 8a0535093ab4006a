/**
 * Checks whether the hosts of followed owners are alive: every {@link intervalMs} it sends an ICMP echo request through
 * each channel. The owner's kernel answers without its agent, along the path of return traffic, and the kernel here
 * counts the answers. This distinguishes a dead agent from a dead host.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentState, LinkId } from "../../core/node/state.ts";
import { type MarkLayout, probingMark } from "../../host/dataplane/nft/mark.ts";
import { buildEchoRequest } from "../../host/dataplane/packets/packet.ts";
import { probeSourceFor } from "../../host/dataplane/packets/probe-source.ts";
import type { RawSendOutcome } from "../../host/kernel/sockets/raw-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface LinkProbesParts {
  readonly marks: MarkLayout;
  readonly socket: { send(packet: Uint8Array, destination: IpAddress, mark: number): RawSendOutcome };
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

const intervalMs = 1_000;
const sequenceMask = 0xffff;

export class LinkProbes {
  readonly #parts: LinkProbesParts;
  #sent: ReadonlyMap<LinkId, bigint> = new Map();
  #dueMs = 0;

  constructor(parts: LinkProbesParts) {
    this.#parts = parts;
  }

  /**
   * Sends the probes that are due. A probe that can't be sent is not counted, because its missing answer proves
   * nothing.
   */
  send({ links, probeSource }: AgentState): void {
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + intervalMs;
    const followed = links.filter((link) => !link.ownerEnd);
    this.#sent = new Map(
      followed.map(({ id, peerPrivate }) => {
        const sent = this.sent(id);
        const sequence = Number(sent) & sequenceMask;
        const source = probeSourceFor(peerPrivate, probeSource) ?? probeSource;
        const packet = buildEchoRequest({ source, destination: peerPrivate, identifier: id, sequence });
        const outcome = this.#parts.socket.send(packet, peerPrivate, probingMark(this.#parts.marks, id));
        if (!outcome.ok)
          this.#parts.log.warn({ link: id, errno: outcome.errno }, "can't send a probe through a channel");
        return [id, outcome.ok ? sent + 1n : sent];
      }),
    );
  }

  /** Probes sent through the link by this run of the agent. */
  sent(link: LinkId): bigint {
    return this.#sent.get(link) ?? 0n;
  }
}
