/**
 * Probes one member after another: first by a direct ping, then through other members and by TCP. Suspects a member
 * that answers none of these.
 *
 * Lifeguard: the poorer the local health, the longer a probe waits. A successful probe improves the health score by
 * one. A failed one worsens it by one for each helper that did not even send a `nack`: this member may be unable to
 * receive.
 */

import type { MemberAddress } from "./member.ts";
import type { PacketMessage } from "./message.ts";
import type { Packets } from "./packets.ts";
import type { Roster } from "./roster.ts";
import type { Sequence } from "./sequence.ts";
import { UdpWatch } from "./udp-watch.ts";

interface Probe {
  readonly slot: number;
  /** The target's incarnation at the first ping. A failed probe accuses only this one, because the target may have restarted since. */
  readonly incarnation: number;
  readonly sequence: number;
  /** When helpers are asked. Infinite afterwards. */
  helpersDueMs: number;
  endMs: number;
  helpers: number;
  /** Addresses of the helpers that sent a `nack`. */
  readonly nacked: Set<MemberAddress>;
  dial: number | undefined;
  /** The target answered by TCP. */
  isRescued: boolean;
}

export class Prober {
  readonly udp: UdpWatch;
  readonly #roster: Roster;
  readonly #packets: Packets;
  readonly #sequence: Sequence;
  readonly #isAtPulses: boolean;
  #probe: Probe | undefined;
  #nextMs = Number.POSITIVE_INFINITY;

  constructor(roster: Roster, packets: Packets, sequence: Sequence, isAtPulses: boolean) {
    this.#isAtPulses = isAtPulses;
    this.#roster = roster;
    this.#packets = packets;
    this.#sequence = sequence;
    this.udp = new UdpWatch(roster, sequence);
  }

  get nextMs(): number {
    if (this.#probe === undefined) return this.#nextMs;
    return Math.min(this.#probe.helpersDueMs, this.#probe.endMs);
  }

  /** Members that start together must not probe in step. */
  start(nowMs: number): void {
    const intervalMs = this.#roster.config.probeIntervalMs;
    this.#nextMs = this.#isAtPulses
      ? Math.ceil(nowMs / intervalMs) * intervalMs
      : nowMs + this.#roster.random() * intervalMs;
  }

  stop(): void {
    this.#probe = undefined;
    this.#nextMs = Number.POSITIVE_INFINITY;
  }

  tick(nowMs: number): void {
    if (this.#probe !== undefined && nowMs >= this.#probe.endMs) this.#fail(this.#probe, nowMs);
    if (this.#probe !== undefined && nowMs >= this.#probe.helpersDueMs) this.#askHelpers(this.#probe);
    if (this.#probe === undefined && nowMs >= this.#nextMs) this.#begin(nowMs);
  }

  /**
   * Pings members that this one suspects, shortly before the suspicion expires. If this member was cut off, they have
   * not received the suspicion yet.
   */
  remindSuspects(nowMs: number): void {
    const { suspicions, config, self } = this.#roster;
    for (let slot = suspicions.takeReminder(nowMs); slot !== undefined; slot = suspicions.takeReminder(nowMs))
      if (config.tellSuspects && suspicions.isAccusedBy(slot, self.name)) this.#ping(slot, this.#sequence.next());
  }

  postpone(byMs: number): void {
    if (this.#probe === undefined) return;
    this.#probe.helpersDueMs += byMs;
    this.#probe.endMs += byMs;
  }

  acked(sequence: number): void {
    if (this.#probe?.sequence === sequence) this.#succeed(this.#probe);
    else this.udp.acked(sequence);
  }

  nacked(from: MemberAddress, sequence: number): void {
    if (this.#probe?.sequence === sequence) this.#probe.nacked.add(from);
  }

  /** Returns false if the dial does not belong to the current probe. */
  dialEnded(id: number, hasAnswered: boolean): boolean {
    if (this.#probe?.dial !== id) return false;
    this.#probe.isRescued ||= hasAnswered;
    this.#probe.dial = undefined;
    return true;
  }

  #begin(nowMs: number): void {
    const { config, table, order, awareness, counters } = this.#roster;
    this.#nextMs +=
      config.probeIntervalMs * Math.max(1, Math.ceil((nowMs - this.#nextMs + 1) / config.probeIntervalMs));
    const slot = order.next();
    if (slot === undefined) return;
    counters.probes++;
    const sequence = this.#sequence.next();
    this.#probe = {
      slot,
      incarnation: table.incarnation(slot),
      sequence,
      helpersDueMs: nowMs + config.probeTimeoutMs,
      endMs: nowMs + awareness.scale(config.probeIntervalMs),
      helpers: 0,
      nacked: new Set(),
      dial: undefined,
      isRescued: false,
    };
    this.#ping(slot, sequence);
    this.udp.ping();
  }

  /** A suspect receives the suspicion before the ping, so that its ack also carries the refutation. */
  #ping(slot: number, sequence: number): void {
    const { config, table, self } = this.#roster;
    const { name, address } = table.profile(slot);
    const ping: PacketMessage = { kind: "ping", sequence, target: name };
    const isSuspect = config.tellSuspects && !table.isAlive(slot);
    const suspect: PacketMessage = { kind: "suspect", incarnation: table.incarnation(slot), name, from: self.name };
    this.#packets.send(address, ...(isSuspect ? [suspect, ping] : [ping]));
  }

  #askHelpers(probe: Probe): void {
    const { config, table, counters, effects } = this.#roster;
    probe.helpersDueMs = Number.POSITIVE_INFINITY;
    counters.indirectProbes++;
    const { name: target, address: targetAddress } = table.profile(probe.slot);
    const mayHelp = (slot: number): boolean => slot !== probe.slot && table.isAlive(slot);
    for (const slot of this.#roster.pick(config.indirectProbes, mayHelp)) {
      const { address } = table.profile(slot);
      probe.helpers++;
      const { sequence } = probe;
      this.#packets.send(address, { kind: "indirect-ping", sequence, target, targetAddress, nack: config.nacks });
    }
    if (!config.streamFallback) return;
    probe.dial = this.#sequence.next();
    const message = { kind: "stream-ping", sequence: probe.sequence, target } as const;
    const timeoutMs = Math.max(config.probeIntervalMs - config.probeTimeoutMs, config.probeTimeoutMs);
    effects.push({ kind: "dial", id: probe.dial, to: targetAddress, message, timeoutMs });
  }

  #succeed({ slot, helpersDueMs }: Probe): void {
    if (helpersDueMs === Number.POSITIVE_INFINITY) this.udp.doubt(this.#roster.table.name(slot));
    this.#probe = undefined;
    this.#roster.awareness.apply(-1);
  }

  #fail(probe: Probe, nowMs: number): void {
    const { table, awareness, counters, config, self } = this.#roster;
    if (probe.isRescued) {
      counters.streamRescues++;
      this.#succeed(probe);
      return;
    }
    this.#probe = undefined;
    counters.probesFailed++;
    this.udp.forget(table.name(probe.slot));
    if (!config.nacks || probe.helpers === 0) awareness.apply(1);
    else awareness.apply(Math.max(0, probe.helpers - probe.nacked.size));
    const { incarnation, slot } = probe;
    this.#roster.suspect({ kind: "suspect", incarnation, name: table.name(slot), from: self.name }, nowMs);
  }
}
