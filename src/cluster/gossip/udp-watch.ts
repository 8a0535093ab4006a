/**
 * Finds the members that answer no UDP packet of this one, although they run. After a probe that needed TCP or a helper, the
 * member gets one more ping with each later probe, until it answers one.
 */
import type { MemberAddress, MemberName } from "./member.ts";
import type { PacketMessage } from "./message.ts";
import type { Roster } from "./roster.ts";
import type { Sequence } from "./sequence.ts";
import { messageBytes, packetHeadBytes } from "./size.ts";

const watchedMax = 8;
/** Even a link that loses a tenth of its packets passes one of so many pings. */
const unansweredMin = 12;

export class UdpWatch {
  readonly #roster: Roster;
  readonly #sequence: Sequence;
  /** The sequences of the last pings to each member. */
  readonly #unanswered = new Map<MemberName, readonly number[]>();

  constructor(roster: Roster, sequence: Sequence) {
    this.#roster = roster;
    this.#sequence = sequence;
  }

  get blocked(): MemberAddress[] {
    const { table } = this.#roster;
    return [...this.#unanswered]
      .flatMap(([name, pings]) => (pings.length >= unansweredMin ? table.find(name) : []))
      .flatMap((slot) => (slot < 0 || !table.isLive(slot) ? [] : table.profile(slot).address));
  }

  /** The member has answered a probe, but not its direct ping in time. */
  doubt(name: MemberName): void {
    if (!this.#unanswered.has(name) && this.#unanswered.size < watchedMax) this.#unanswered.set(name, []);
  }

  /** The member has answered a probe in no way, so UDP is not the cause. */
  forget(name: MemberName): void {
    this.#unanswered.delete(name);
  }

  /** The pings carry no rumours, because they are probably lost. */
  ping(): void {
    const { table, effects } = this.#roster;
    for (const [target, pings] of this.#unanswered) {
      const slot = table.find(target);
      if (slot < 0 || !table.isLive(slot)) {
        this.forget(target);
        continue;
      }
      const sequence = this.#sequence.next();
      const ping: PacketMessage = { kind: "ping", sequence, target };
      this.#unanswered.set(target, [...pings, sequence].slice(-unansweredMin));
      const bytes = packetHeadBytes + messageBytes(ping);
      effects.push({ kind: "send", to: table.profile(slot).address, messages: [ping], bytes });
    }
  }

  acked(sequence: number): void {
    for (const [name, pings] of this.#unanswered) if (pings.includes(sequence)) this.forget(name);
  }
}
