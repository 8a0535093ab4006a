/**
 * A simulated host: a process that is running, paused or down, and the socket buffer where input waits while the
 * process is paused.
 */
import type { GossipConfig } from "../../src/cluster/gossip/config.ts";
import type { GossipMachine } from "../../src/cluster/gossip/machine.ts";
import type { MemberAddress, MemberProfile } from "../../src/cluster/gossip/member.ts";
import { Swim } from "../../src/cluster/gossip/swim.ts";
import type { Delivery } from "./event.ts";
import type { Random } from "./random.ts";

/** Number of full packets, with their overhead, that fit into Linux's default receive buffer (212,992 bytes). */
const socketBufferDatagrams = 90;
/** Maximum number of connections that the kernel accepts while the process does not. */
const backlogMax = 128;

export class SimulatedNode {
  readonly index: number;
  readonly profile: MemberProfile;
  readonly random: Random;
  machine: GossipMachine;
  process: "running" | "paused" | "down" = "down";
  boot = 0;
  /** Time of the tick that is in the event heap. */
  tickDueMs = Number.POSITIVE_INFINITY;
  #waiting: Delivery[] = [];
  #waitingDatagrams = 0;
  #datagramsMax = 0;

  constructor(index: number, config: GossipConfig, random: Random) {
    this.index = index;
    this.random = random;
    this.profile = {
      name: nameOf(index),
      address: addressOf(index),
      metadata: new Uint8Array(metadataBytes).fill(index & 0xff),
      versions: { min: 1, max: 1, current: 1 },
    };
    this.machine = this.#newMachine(config, []);
  }

  start(config: GossipConfig, seeds: readonly MemberAddress[]): void {
    this.boot++;
    this.process = "running";
    this.tickDueMs = Number.POSITIVE_INFINITY;
    this.machine = this.#newMachine(config, seeds);
    this.drain();
  }

  pause(keepsDatagrams: boolean): void {
    this.process = "paused";
    this.tickDueMs = Number.POSITIVE_INFINITY;
    this.#datagramsMax = keepsDatagrams ? socketBufferDatagrams : 0;
  }

  end(): void {
    this.process = "down";
    this.tickDueMs = Number.POSITIVE_INFINITY;
    this.drain();
  }

  /** Queues input for a paused process. */
  queue(delivery: Delivery): void {
    const isDatagram = delivery.kind === "packet";
    if (isDatagram ? this.#waitingDatagrams >= this.#datagramsMax : this.#waiting.length >= queueMax) return;
    this.#waiting.push(delivery);
    if (isDatagram) this.#waitingDatagrams++;
  }

  drain(): readonly Delivery[] {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingDatagrams = 0;
    return waiting;
  }

  #newMachine(config: GossipConfig, seeds: readonly MemberAddress[]): GossipMachine {
    return new Swim({ config, self: this.profile, random: this.random.next, seeds });
  }
}

const queueMax = socketBufferDatagrams + backlogMax;

/** Approximate size of the roles and service addresses of a tracker. */
const metadataBytes = 80;
const port = 7946;

export function nameOf(index: number): string {
  return `node-${index}`;
}

export function addressOf(index: number): MemberAddress {
  return `10.${index >> 16}.${(index >> 8) & 0xff}.${index & 0xff}:${port}`;
}
