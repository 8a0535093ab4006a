/**
 * The interface of the gossip state machine: SWIM with Lifeguard's local health.
 *
 * The machine is pure. The caller passes time and randomness as arguments, and carries out the returned effects in
 * their order. After each call, it must call `tick` no later than at `nextDueMs`. All times are milliseconds of one
 * monotonic clock.
 */
import type { GossipConfig } from "./config.ts";
import type { Effect } from "./effect.ts";
import type { Member, MemberAddress, MemberName, MemberProfile } from "./member.ts";
import type { PacketMessage, StreamMessage } from "./message.ts";

export interface MachineOptions {
  readonly config: GossipConfig;
  readonly self: MemberProfile;
  /** Returns numbers from 0 up to, but not including, 1. */
  readonly random: () => number;
  /** Contacted at the start, and while no other member is known. */
  readonly seeds: readonly MemberAddress[];
  /** Probes begin at multiples of their interval, when the process wakes anyway. For members whose clocks have different origins. */
  readonly probesAtPulses?: boolean;
}

/** Implemented by `Swim` in swim.ts. */
export interface GossipMachine {
  readonly nextDueMs: number;
  readonly self: Member;
  /** Number of members that are alive or suspect, including this one. */
  readonly liveCount: number;
  /** Local health score; 0 is healthy. */
  readonly awareness: number;
  readonly rumoursQueued: number;
  /** The running members that answer no UDP packet of this one. */
  readonly udpBlocked: readonly MemberAddress[];
  /** All members that are not forgotten, including this one and those that are dead or left. */
  members(): Member[];
  member(name: MemberName): Member | undefined;
  /** Call it once, before anything else. */
  start(nowMs: number): readonly Effect[];
  tick(nowMs: number): readonly Effect[];
  receive(from: MemberAddress, messages: readonly PacketMessage[], nowMs: number): readonly Effect[];
  /** Receives a message on an incoming stream. Send back `reply`, or close the stream if it is undefined. */
  receiveStream(
    from: MemberAddress,
    message: StreamMessage,
    nowMs: number,
  ): { readonly reply: StreamMessage | undefined; readonly effects: readonly Effect[] };
  dialAnswered(
    id: number,
    message: StreamMessage,
    nowMs: number,
  ): { readonly reply: StreamMessage | undefined; readonly effects: readonly Effect[] };
  dialFailed(id: number, nowMs: number): readonly Effect[];
  /** `load` is from 0 to 1. It is published as a level with hysteresis, at most once in `loadIntervalMs`. */
  setLoad(load: number, nowMs: number): readonly Effect[];
  /** Replaces the previous seeds. They are contacted at once while no other member is known. */
  setSeeds(seeds: readonly MemberAddress[], nowMs: number): readonly Effect[];
  setMetadata(metadata: Uint8Array, nowMs: number): readonly Effect[];
  /** Announces that this member leaves. The effect `departed` follows. Later suspicions are not refuted. */
  leave(nowMs: number): readonly Effect[];
  /** Adds members without exchanging messages, for tests and simulations that start with an established cluster. */
  introduce(members: readonly MemberProfile[], nowMs: number): void;
}
