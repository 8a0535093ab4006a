/**
 * The gossip state machine: passes time and messages to its parts, and collects their effects.
 *
 * The steps of a tick, in this order: compensate for a stall, probe, indirect probes, suspicions, loads, rumours, push/pull. The
 * parts share one {@link Roster}.
 */
import type { GossipCounters } from "./counters.ts";
import { noCounts } from "./counters.ts";
import type { Effect } from "./effect.ts";
import { IndirectProbes } from "./indirect-probes.ts";
import { LoadLane } from "./load-lane.ts";
import type { GossipMachine, MachineOptions } from "./machine.ts";
import type { Member, MemberAddress, MemberName, MemberProfile } from "./member.ts";
import type { PacketMessage, StreamMessage } from "./message.ts";
import { Packets } from "./packets.ts";
import { Prober } from "./prober.ts";
import { PushPull } from "./push-pull.ts";
import { Roster, self } from "./roster.ts";
import { Sequence } from "./sequence.ts";

/** Interval at which old members are forgotten. */
const reapIntervalMs = 60_000;

/** Maximum duration of a leave that no other member receives. */
const leaveTimeoutMs = 5_000;

export class Swim implements GossipMachine {
  readonly counters: GossipCounters = noCounts();
  readonly #roster: Roster;
  readonly #loads: LoadLane;
  readonly #packets: Packets;
  readonly #prober: Prober;
  readonly #indirect: IndirectProbes;
  readonly #pushPull: PushPull;
  #effects: Effect[] = [];
  #gossipMs = Number.POSITIVE_INFINITY;
  #reapMs = Number.POSITIVE_INFINITY;
  #departMs = Number.POSITIVE_INFINITY;

  constructor({ config, self: profile, random, seeds, probesAtPulses = false }: MachineOptions) {
    this.#roster = new Roster(config, profile, random, this.counters, this.#effects);
    const sequence = new Sequence(random);
    this.#loads = new LoadLane(this.#roster);
    this.#packets = new Packets(this.#roster, this.#loads);
    this.#prober = new Prober(this.#roster, this.#packets, sequence, probesAtPulses);
    this.#indirect = new IndirectProbes(this.#roster, this.#packets, sequence);
    this.#pushPull = new PushPull(this.#roster, this.#loads, sequence, seeds);
  }

  get nextDueMs(): number {
    return Math.min(
      this.#prober.nextMs,
      this.#indirect.nextMs,
      this.#roster.suspicions.nextMs,
      this.#roster.rumours.size === 0 ? Number.POSITIVE_INFINITY : this.#gossipMs,
      this.#pushPull.nextMs,
      this.#loads.nextMs,
      this.#reapMs,
      this.#departMs,
    );
  }

  get self(): Member {
    return this.#roster.table.member(self);
  }

  get liveCount(): number {
    return this.#roster.liveCount;
  }

  get awareness(): number {
    return this.#roster.awareness.score;
  }

  get rumoursQueued(): number {
    return this.#roster.rumours.size;
  }

  get udpBlocked(): readonly MemberAddress[] {
    return this.#prober.udp.blocked;
  }

  get rumoursDropped(): number {
    return this.#roster.rumours.dropped;
  }

  members(): Member[] {
    return [...this.#roster.table.slots()].map((slot) => this.#roster.table.member(slot));
  }

  member(name: MemberName): Member | undefined {
    const slot = this.#roster.table.find(name);
    return slot < 0 ? undefined : this.#roster.table.member(slot);
  }

  start(nowMs: number): readonly Effect[] {
    this.#gossipMs = nowMs + this.#roster.random() * this.#roster.config.gossipIntervalMs;
    this.#reapMs = nowMs + reapIntervalMs;
    this.#roster.announce(this.#roster.self, nowMs);
    this.#prober.start(nowMs);
    this.#pushPull.start(nowMs);
    return this.tick(nowMs);
  }

  tick(nowMs: number): readonly Effect[] {
    this.#discountStall(nowMs);
    this.#prober.tick(nowMs);
    this.#indirect.tick(nowMs);
    this.#prober.remindSuspects(nowMs);
    this.#roster.judge(nowMs);
    this.#loads.tick(nowMs);
    if (nowMs >= this.#gossipMs && this.#roster.rumours.size > 0) {
      this.#packets.gossip(nowMs);
      this.#gossipMs += this.#roster.config.gossipIntervalMs;
    }
    this.#pushPull.tick(nowMs);
    if (nowMs >= this.#reapMs) {
      this.#reapMs = nowMs + reapIntervalMs;
      this.#roster.reap(nowMs);
    }
    this.#depart(nowMs);
    return this.#settle(nowMs);
  }

  receive(from: MemberAddress, messages: readonly PacketMessage[], nowMs: number): readonly Effect[] {
    for (const message of messages) this.#handle(from, message, nowMs);
    return this.#settle(nowMs);
  }

  receiveStream(_from: MemberAddress, message: StreamMessage, nowMs: number): Answer {
    const reply =
      message.kind === "stream-ping"
        ? this.#streamAck(message.sequence, message.target)
        : this.#pushPull.receive(message, nowMs);
    return { reply, effects: this.#settle(nowMs) };
  }

  dialAnswered(id: number, message: StreamMessage, nowMs: number): Answer {
    const isProbe = this.#prober.dialEnded(id, message.kind === "stream-ack");
    const reply = isProbe ? undefined : this.#pushPull.answered(id, message, nowMs);
    return { reply, effects: this.#settle(nowMs) };
  }

  dialFailed(id: number, nowMs: number): readonly Effect[] {
    if (!this.#prober.dialEnded(id, false)) this.#pushPull.failed(id);
    return this.#settle(nowMs);
  }

  setLoad(load: number, nowMs: number): readonly Effect[] {
    this.#loads.set(load, nowMs);
    return this.#settle(nowMs);
  }

  setSeeds(seeds: readonly MemberAddress[], nowMs: number): readonly Effect[] {
    this.#pushPull.setSeeds(seeds, nowMs);
    return this.#settle(nowMs);
  }

  setMetadata(metadata: Uint8Array, nowMs: number): readonly Effect[] {
    this.#roster.announce({ ...this.#roster.self, metadata }, nowMs);
    return this.#settle(nowMs);
  }

  leave(nowMs: number): readonly Effect[] {
    if (this.#roster.isLeaving) return [];
    this.#prober.stop();
    this.#pushPull.stop();
    this.#roster.leave(nowMs);
    this.#departMs = nowMs + leaveTimeoutMs;
    return this.tick(nowMs);
  }

  introduce(members: readonly MemberProfile[], nowMs: number): void {
    for (const profile of members) this.#roster.introduce(profile, nowMs);
  }

  #handle(from: MemberAddress, message: PacketMessage, nowMs: number): void {
    switch (message.kind) {
      case "ping":
        if (message.target === this.#roster.self.name)
          this.#packets.send(from, { kind: "ack", sequence: message.sequence });
        else this.counters.misdirectedPings++;
        return;
      case "indirect-ping":
        this.#indirect.ask(from, message, nowMs);
        return;
      case "ack":
        this.#prober.acked(message.sequence);
        this.#indirect.acked(message.sequence);
        return;
      case "nack":
        this.#prober.nacked(from, message.sequence);
        return;
      case "loads":
        for (const report of message.reports) this.#loads.receive(report);
        return;
      case "alive":
      case "suspect":
      case "dead":
        this.#roster.apply(message, nowMs);
        return;
      default:
        message satisfies never;
    }
  }

  #streamAck(sequence: number, target: MemberName): StreamMessage | undefined {
    if (target === this.#roster.self.name) return { kind: "stream-ack", sequence };
    this.counters.misdirectedPings++;
    return undefined;
  }

  /** After a late tick, this process was stalled and may have unread answers. Extends all deadlines by the delay. */
  #discountStall(nowMs: number): void {
    const { stallMs } = this.#roster.config;
    const lateMs = nowMs - this.nextDueMs;
    if (stallMs === 0 || lateMs <= stallMs) return;
    this.counters.stalls++;
    this.#roster.awareness.apply(1);
    this.#prober.postpone(lateMs);
    this.#roster.suspicions.postpone(lateMs);
    if (lateMs < this.#roster.config.probeIntervalMs || this.#roster.isLeaving) return;
    // By now other members suspect this one. It may be stalled again before it learns that, and it has missed rumours.
    this.#roster.announce(this.#roster.self, nowMs);
    this.#pushPull.hasten(nowMs);
  }

  #depart(nowMs: number): void {
    const isSpread = !this.#roster.rumours.has(this.#roster.self.name) || this.#roster.table.live.length === 0;
    if (this.#departMs === Number.POSITIVE_INFINITY || !(isSpread || nowMs >= this.#departMs)) return;
    this.#departMs = Number.POSITIVE_INFINITY;
    this.#effects.push({ kind: "departed" });
  }

  #settle(nowMs: number): readonly Effect[] {
    const intervalMs = this.#roster.config.gossipIntervalMs;
    if (this.#gossipMs <= nowMs) this.#gossipMs += intervalMs * Math.ceil((nowMs - this.#gossipMs + 1) / intervalMs);
    if (this.#effects.length === 0) return noEffects;
    return this.#effects.splice(0);
  }
}

const noEffects: readonly Effect[] = [];

interface Answer {
  readonly reply: StreamMessage | undefined;
  readonly effects: readonly Effect[];
}
