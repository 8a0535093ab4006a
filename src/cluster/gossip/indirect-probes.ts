/** Pings members on behalf of others and forwards the answers. Requests beyond a limit are refused. */

import type { MemberAddress } from "./member.ts";
import type { IndirectPing } from "./message.ts";
import type { Packets } from "./packets.ts";
import type { Roster } from "./roster.ts";
import type { Sequence } from "./sequence.ts";

const pendingMax = 1_024;

/** Share of the probe's timeout after which a nack is sent. A later one would reach the prober too late. */
const nackShare = 0.8;

interface PendingPing {
  readonly requester: MemberAddress;
  readonly sequence: number;
  readonly nack: boolean;
  readonly endMs: number;
}

export class IndirectProbes {
  readonly #roster: Roster;
  readonly #packets: Packets;
  readonly #sequence: Sequence;
  /** By the sequence of this member's ping. All entries last equally long, so the first one expires first. */
  readonly #pending = new Map<number, PendingPing>();
  #nextMs = Number.POSITIVE_INFINITY;

  constructor(roster: Roster, packets: Packets, sequence: Sequence) {
    this.#roster = roster;
    this.#packets = packets;
    this.#sequence = sequence;
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  ask(requester: MemberAddress, request: IndirectPing, nowMs: number): void {
    const { counters, config } = this.#roster;
    if (this.#pending.size >= pendingMax) {
      counters.probesForOthersRefused++;
      return;
    }
    counters.probesForOthers++;
    const sequence = this.#sequence.next();
    const endMs = nowMs + nackShare * config.probeTimeoutMs;
    this.#pending.set(sequence, { requester, sequence: request.sequence, nack: request.nack, endMs });
    if (this.#pending.size === 1) this.#nextMs = endMs;
    this.#packets.send(request.targetAddress, { kind: "ping", sequence, target: request.target });
  }

  acked(sequence: number): void {
    const pending = this.#pending.get(sequence);
    if (pending === undefined) return;
    this.#pending.delete(sequence);
    this.#packets.send(pending.requester, { kind: "ack", sequence: pending.sequence });
  }

  tick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    this.#nextMs = Number.POSITIVE_INFINITY;
    for (const [sequence, pending] of this.#pending) {
      if (nowMs < pending.endMs) {
        this.#nextMs = pending.endMs;
        return;
      }
      this.#pending.delete(sequence);
      if (pending.nack) this.#packets.send(pending.requester, { kind: "nack", sequence: pending.sequence });
    }
  }
}
