/** The current suspicions: who is suspected, by which members, and until when (Lifeguard's dynamic timeouts). */
import { Deadlines } from "./deadlines.ts";
import type { MemberName } from "./member.ts";
import { remainingSuspicionMs } from "./timing.ts";

interface Suspicion {
  startedMs: number;
  dueMs: number;
  /** When the suspect is pinged once more. */
  reminderMs: number;
  readonly wanted: number;
  readonly minMs: number;
  readonly maxMs: number;
  /** Members that accused it, each once: the first one, and at most `wanted` others. */
  readonly accusers: MemberName[];
}

export class Suspicions {
  readonly #bySlot = new Map<number, Suspicion>();
  readonly #deadlines = new Deadlines();
  readonly #reminders = new Deadlines();
  readonly #reminderLeadMs: number;

  /** `reminderLeadMs`: a suspect is pinged once more this long before its suspicion expires. */
  constructor(reminderLeadMs: number) {
    this.#reminderLeadMs = reminderLeadMs;
  }

  get nextMs(): number {
    return Math.min(this.#deadlines.nextMs, this.#reminders.nextMs);
  }

  get size(): number {
    return this.#bySlot.size;
  }

  has(slot: number): boolean {
    return this.#bySlot.has(slot);
  }

  start(slot: number, from: MemberName, nowMs: number, wanted: number, minMs: number, maxMs: number): void {
    const accusers = [from];
    const suspicion = { startedMs: nowMs, dueMs: 0, reminderMs: 0, wanted, minMs, maxMs, accusers };
    this.#bySlot.set(slot, suspicion);
    this.#schedule(slot, suspicion, nowMs + remainingSuspicionMs(0, wanted, 0, minMs, maxMs));
  }

  /** Returns true if this accuser is new and shortens the suspicion. */
  confirm(slot: number, from: MemberName, nowMs: number): boolean {
    const suspicion = this.#bySlot.get(slot);
    if (suspicion === undefined) return false;
    const { accusers, wanted, minMs, maxMs, startedMs } = suspicion;
    if (accusers.length > wanted || accusers.includes(from)) return false;
    accusers.push(from);
    const remainingMs = remainingSuspicionMs(accusers.length - 1, wanted, nowMs - startedMs, minMs, maxMs);
    this.#schedule(slot, suspicion, nowMs + Math.max(0, remainingMs));
    return true;
  }

  isAccusedBy(slot: number, name: MemberName): boolean {
    return this.#bySlot.get(slot)?.accusers.includes(name) ?? false;
  }

  delete(slot: number): void {
    this.#bySlot.delete(slot);
    if (this.#bySlot.size > 0) return;
    this.#deadlines.clear();
    this.#reminders.clear();
  }

  /** Returns a suspect that is to be pinged once more, because its suspicion expires soon. */
  takeReminder(nowMs: number): number | undefined {
    for (;;) {
      const entry = this.#reminders.take(nowMs);
      if (entry === undefined) return undefined;
      if (this.#bySlot.get(entry.id)?.reminderMs === entry.atMs) return entry.id;
    }
  }

  /** Removes a suspicion that has expired, and returns the suspect. */
  takeDue(nowMs: number): number | undefined {
    for (;;) {
      const entry = this.#deadlines.take(nowMs);
      if (entry === undefined) return undefined;
      if (this.#bySlot.get(entry.id)?.dueMs !== entry.atMs) continue;
      this.delete(entry.id);
      return entry.id;
    }
  }

  /** Extends all suspicions by the time in which this process was stalled. */
  postpone(byMs: number): void {
    this.#deadlines.clear();
    this.#reminders.clear();
    for (const [slot, suspicion] of this.#bySlot) {
      suspicion.startedMs += byMs;
      this.#schedule(slot, suspicion, suspicion.dueMs + byMs);
    }
  }

  #schedule(slot: number, suspicion: Suspicion, dueMs: number): void {
    suspicion.dueMs = dueMs;
    suspicion.reminderMs = dueMs - this.#reminderLeadMs;
    this.#deadlines.add(dueMs, slot);
    this.#reminders.add(suspicion.reminderMs, slot);
  }
}
