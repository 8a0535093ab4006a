/** The network between the hosts of the control plane. Every disturbance has its end from the beginning. */
import type { Clock } from "../../../src/runtime/clock.ts";
import type { KvPath } from "../../support/memory-kv.ts";
import type { Random } from "../random.ts";

export const storeHost = "store";

export interface Disturbance {
  /**
   * - `partition`: messages wait until the end, because TCP repeats them
   * - `isolation`: the same, and the host's other packets are lost
   * - `delay`: each message takes up to {@link lateMaxMs} longer
   * - `loss`: requests to the store and their answers are lost
   * - `repetition`: messages between nodes and coordinators arrive twice
   */
  readonly kind: "partition" | "isolation" | "delay" | "loss" | "repetition";
  readonly host: string;
  /** Absent: all other hosts. */
  readonly peers?: readonly string[];
  readonly untilMs: number;
}

const lateMaxMs = 800;
/** Part of the messages that a loss or a repetition affects. */
const affectedShare = 0.4;

export class Network {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #messageMs: number;
  readonly #disturbances: Disturbance[] = [];

  constructor(clock: Clock, random: Random, messageMs: number) {
    this.#clock = clock;
    this.#random = random;
    this.#messageMs = messageMs;
  }

  disturb(disturbance: Disturbance): void {
    this.#disturbances.push(disturbance);
  }

  isIsolated(host: string): boolean {
    return this.#remainingMs("isolation", host, host) > 0;
  }

  /** Time until the two hosts reach each other again; 0 if they do. */
  partedMs(one: string, other: string): number {
    return Math.max(this.#remainingMs("partition", one, other), this.#remainingMs("isolation", one, other));
  }

  /** Draws whether a disturbance affects a message. */
  affects(kind: "loss" | "repetition", one: string, other: string): boolean {
    return this.#remainingMs(kind, one, other) > 0 && this.#random.chance(affectedShare);
  }

  /** Draws the time of a message. */
  travelMs(from: string, to: string): number {
    const lateMs = this.#remainingMs("delay", from, to) > 0 ? this.#random.between(0, lateMaxMs) : 0;
    return this.partedMs(from, to) + lateMs + this.#random.exponential(this.#messageMs);
  }

  /** One connection of a coordinator's process to the store. */
  storePath(host: string, clock: Clock): KvPath {
    const [up, down] = [new Pipe(this, host, storeHost, this.#clock), new Pipe(this, storeHost, host, clock)];
    const unlessLost = (pipe: Pipe) => (deliver: () => void) => {
      if (!this.affects("loss", host, storeHost)) pipe.send(deliver);
    };
    return { request: unlessLost(up), answer: unlessLost(down), change: (deliver) => down.send(deliver) };
  }

  /** Calls `deliver` in the receiving process when a message has had its time. */
  carry(from: string, to: string, receiver: Clock, deliver: () => void): void {
    // The receiver's clock may drift, so it does not measure the time of the message.
    this.#clock.after(this.travelMs(from, to), () => receiver.defer(deliver));
  }

  #remainingMs(kind: Disturbance["kind"], one: string, other: string): number {
    const nowMs = this.#clock.monotonicMs();
    let untilMs = nowMs;
    for (const each of this.#disturbances) {
      if (each.kind !== kind || each.untilMs <= untilMs) continue;
      const peer = each.host === one ? other : each.host === other ? one : undefined;
      if (peer !== undefined && (each.peers?.includes(peer) ?? true)) untilMs = each.untilMs;
    }
    return untilMs - nowMs;
  }
}

/** One direction of a connection. Its messages arrive in their order. */
export class Pipe {
  readonly #carry: (arrive: () => void) => void;
  readonly #underWay: { readonly deliver: () => void; hasArrived: boolean }[] = [];

  constructor(network: Network, from: string, to: string, receiver: Clock) {
    this.#carry = (arrive) => network.carry(from, to, receiver, arrive);
  }

  send(deliver: () => void): void {
    const message = { deliver, hasArrived: false };
    this.#underWay.push(message);
    this.#carry(() => {
      message.hasArrived = true;
      while (this.#underWay[0]?.hasArrived) this.#underWay.shift()?.deliver();
    });
  }

  /** Loses the messages that are under way. */
  clear(): void {
    this.#underWay.length = 0;
  }
}
