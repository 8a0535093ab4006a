/**
 * Checks whether the hosts of followed owners are alive: every {@link intervalMs} it sends an ICMP echo request through
 * each path. The owner's kernel answers without its agent, along the path of return traffic, and the kernel here
 * counts the answers. This distinguishes a dead agent from a dead host.
 *
 * A link gets probes of its own until its first answer, because the owner may not have its end. Then it shares the probes of its path.
 * These take the links in turn, so that one faulty link does not make the host look dead.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentState, Link, LinkId } from "../../core/node/state.ts";
import type { LinkReport } from "../../core/node/status.ts";
import { type MarkLayout, probingMark } from "../../host/dataplane/nft/mark.ts";
import { buildEchoRequest } from "../../host/dataplane/packets/packet.ts";
import { probeSourceFor } from "../../host/dataplane/packets/probe-source.ts";
import type { RawSendOutcome } from "../../host/kernel/sockets/raw-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { pathOf } from "./paths.ts";

export interface LinkProbesParts {
  readonly marks: MarkLayout;
  readonly socket: { send(packet: Uint8Array, destination: IpAddress, mark: number): RawSendOutcome };
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

const intervalMs = 1_000;
const sequenceMask = 0xffff;

export type ProbeCounts = Pick<LinkReport, "probesSent" | "probesAnswered">;

interface Probed {
  readonly link: Link;
  probesSent: bigint;
  probesAnswered: bigint;
  /** The kernel's count of the answers through this link itself. */
  readonly counted: bigint;
}

export class LinkProbes {
  readonly #parts: LinkProbesParts;
  #probed: ReadonlyMap<LinkId, Probed> = new Map();
  #dueMs = 0;
  #rounds = 0;

  constructor(parts: LinkProbesParts) {
    this.#parts = parts;
  }

  /**
   * Counts the new answers, and sends the probes that are due.
   * @param answersThrough the kernel's count of a link
   */
  tick({ links, probeSource }: AgentState, answersThrough: (link: LinkId) => bigint): void {
    const before = this.#probed;
    const followed = links.flatMap((link): Probed[] =>
      link.ownerEnd
        ? []
        : [{ probesSent: 0n, probesAnswered: 0n, ...before.get(link.id), link, counted: answersThrough(link.id) }],
    );
    this.#probed = new Map(followed.map((probed) => [probed.link.id, probed]));
    const newAnswers = ({ link, counted }: Probed): bigint => {
      const known = before.get(link.id)?.counted ?? 0n;
      // The kernel counts from zero after the agent has restored its rules.
      return counted < known ? counted : counted - known;
    };
    const nowMs = this.#parts.clock.monotonicMs();
    const isDue = nowMs >= this.#dueMs;
    const paths = Map.groupBy(followed, ({ link, probesAnswered }) => (probesAnswered > 0n ? pathOf(link) : link.id));
    for (const same of paths.values()) {
      const answers = same.reduce((sum, probed) => sum + newAnswers(probed), 0n);
      const next = same[this.#rounds % same.length];
      const isSent = isDue && next !== undefined && this.#send(next, probeSource);
      for (const probed of same) {
        probed.probesAnswered += answers;
        if (isSent) probed.probesSent++;
      }
    }
    if (!isDue) return;
    this.#dueMs = nowMs + intervalMs;
    this.#rounds++;
  }

  countsOf(link: LinkId): ProbeCounts {
    const { probesSent = 0n, probesAnswered = 0n } = this.#probed.get(link) ?? {};
    return { probesSent, probesAnswered };
  }

  /** A probe that can't be sent is not counted, because its missing answer proves nothing. */
  #send({ link: { id, peerPrivate }, probesSent }: Probed, probeSource: IpAddress): boolean {
    const sequence = Number(probesSent) & sequenceMask;
    const source = probeSourceFor(peerPrivate, probeSource) ?? probeSource;
    const packet = buildEchoRequest({ source, destination: peerPrivate, identifier: id, sequence });
    const outcome = this.#parts.socket.send(packet, peerPrivate, probingMark(this.#parts.marks, id));
    if (!outcome.ok) this.#parts.log.warn({ link: id, errno: outcome.errno }, "can't send a probe through a channel");
    return outcome.ok;
  }
}
