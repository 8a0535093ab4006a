/**
 * Runs a member of the cluster: connects the state machine with a network, a clock and the envelope.
 *
 * Invalid input is counted by its fault. It never causes an exception.
 */
import type { Clock } from "../../../runtime/clock.ts";
import type { GossipConfig } from "../config.ts";
import type { GossipCounters } from "../counters.ts";
import type { Effect } from "../effect.ts";
import type { Member, MemberAddress, MemberName, ProtocolVersions } from "../member.ts";
import { packetBytesMax, type StreamMessage } from "../message.ts";
import { decodeStreamMessage, encodeStreamMessage } from "../stream-wire.ts";
import { Swim } from "../swim.ts";
import { decodePacket, encodePacket } from "../wire.ts";
import { Envelope, type EnvelopeFault, type EnvelopeOptions, envelopeBytesMax, envelopeFaults } from "./envelope.ts";
import { EventFeed, type FeedEvent } from "./event-feed.ts";
import { datagramBytesMax, frameBytesMax, type Transport, type TransportCounters } from "./transport.ts";

const protocolVersions: ProtocolVersions = { min: 1, max: 1, current: 1 };

export interface GossipOptions {
  readonly config: GossipConfig;
  readonly name: MemberName;
  /** Address that other members connect to, if the transport listens at another one. */
  readonly advertise?: MemberAddress;
  readonly metadata: Uint8Array;
  readonly seeds: readonly MemberAddress[];
  readonly envelope: EnvelopeOptions;
  readonly clock: Clock;
  /** 0 to 1. */
  readonly random: () => number;
}

/** Invalid packets and frames, by fault. */
export type RefusedCounters = Record<EnvelopeFault | "message", number>;

/** Maximum delay of a timer. The next deadline may be infinite, and `setTimeout` would then fire at once. */
const sleepMaxMs = 60_000;

export class Gossip implements AsyncDisposable {
  readonly refused: RefusedCounters = { ...noFaults(), message: 0 };
  readonly #options: GossipOptions;
  readonly #transport: Transport;
  readonly #machine: Swim;
  readonly #envelope: Envelope;
  readonly #feed = new EventFeed(() => this.members());
  readonly #departed = Promise.withResolvers<void>();
  #packetsTaken = 0;
  #timer: NodeJS.Timeout | undefined;
  #timerMs = Number.POSITIVE_INFINITY;
  #isOpen = true;
  #isStarted = false;

  /** Takes over the transport. Sends and receives nothing before {@link start}. */
  constructor(options: GossipOptions, transport: Transport) {
    if (options.config.packetBytes + envelopeBytesMax > packetBytesMax)
      throw new RangeError(
        `packetBytes ${options.config.packetBytes}: packets with their envelope would exceed ${packetBytesMax} bytes`,
      );
    this.#options = options;
    this.#transport = transport;
    this.#envelope = new Envelope(options.envelope);
    const { config, name, metadata, random, seeds } = options;
    const address = options.advertise ?? transport.address;
    const self = { name, address, metadata, versions: protocolVersions };
    this.#machine = new Swim({ config, self, random, seeds, probesAtPulses: true });
  }

  /** Joins the cluster. */
  start(): this {
    this.#isStarted = true;
    this.#transport.start({
      packet: (from, bytes) => this.#packet(from, bytes),
      frame: (from, bytes) => this.#frame(from, bytes),
    });
    this.#carryOut(this.#machine.start(this.#nowMs()));
    return this;
  }

  get self(): Member {
    return this.#machine.self;
  }

  get counters(): Readonly<GossipCounters> {
    return this.#machine.counters;
  }

  get traffic(): Readonly<TransportCounters> {
    return this.#transport.counters;
  }

  get awareness(): number {
    return this.#machine.awareness;
  }

  get rumoursQueued(): number {
    return this.#machine.rumoursQueued;
  }

  get udpBlocked(): readonly MemberAddress[] {
    return this.#machine.udpBlocked;
  }

  get eventsMissed(): number {
    return this.#feed.missed;
  }

  /** Number of valid packets. Invalid ones are counted in `refused`. */
  get packetsTaken(): number {
    return this.#packetsTaken;
  }

  /** All known members, including this one. */
  members(): Member[] {
    return this.#machine.members();
  }

  member(name: MemberName): Member | undefined {
    return this.#machine.member(name);
  }

  events(signal: AbortSignal): AsyncGenerator<FeedEvent, void, undefined> {
    return this.#feed.events(signal);
  }

  /** `load` is from 0 to 1. May be called at any rate. */
  setLoad(load: number): void {
    this.#carryOut(this.#machine.setLoad(load, this.#nowMs()));
  }

  /** Replaces the previous seeds. */
  setSeeds(seeds: readonly MemberAddress[]): void {
    this.#carryOut(this.#machine.setSeeds(seeds, this.#nowMs()));
  }

  /** Replaces how messages are encrypted, while the member runs. */
  encrypt(encryption: Pick<EnvelopeOptions, "mode" | "keyring">): void {
    this.#envelope.encrypt(encryption);
  }

  setMetadata(metadata: Uint8Array): void {
    this.#carryOut(this.#machine.setMetadata(metadata, this.#nowMs()));
  }

  /** Resolves when the other members know, or after five seconds. */
  async leave(): Promise<void> {
    if (!this.#isStarted) return;
    this.#carryOut(this.#machine.leave(this.#nowMs()));
    await this.#departed.promise;
  }

  /** Without a previous {@link leave}, this looks like a crash to the other members. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    clearTimeout(this.#timer);
    this.#departed.resolve();
    this.#feed[Symbol.dispose]();
    await this.#transport[Symbol.asyncDispose]();
  }

  #packet(from: MemberAddress, bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    const opened = this.#envelope.open(bytes, datagramBytesMax);
    if (!opened.ok) {
      this.refused[opened.fault]++;
      return;
    }
    const decoded = decodePacket(opened.payload);
    if (!decoded.ok) {
      this.refused.message++;
      return;
    }
    this.#packetsTaken++;
    this.#carryOut(this.#machine.receive(from, decoded.value, this.#nowMs()));
  }

  #frame(from: MemberAddress, bytes: Uint8Array): Uint8Array | undefined {
    const message = this.#openFrame(bytes);
    if (message === undefined || !this.#isOpen) return undefined;
    const { reply, effects } = this.#machine.receiveStream(from, message, this.#nowMs());
    this.#carryOut(effects);
    return reply === undefined ? undefined : this.#envelope.wrap(encodeStreamMessage(reply), true);
  }

  #openFrame(bytes: Uint8Array): StreamMessage | undefined {
    const opened = this.#envelope.open(bytes, frameBytesMax);
    if (!opened.ok) {
      this.refused[opened.fault]++;
      return undefined;
    }
    const message = streamMessageOf(opened.payload);
    if (message === undefined) this.refused.message++;
    return message;
  }

  #carryOut(effects: readonly Effect[]): void {
    for (const effect of effects) this.#do(effect);
    this.#arm();
  }

  #do(effect: Effect): void {
    switch (effect.kind) {
      case "send":
        this.#transport.send(effect.to, this.#envelope.wrap(encodePacket(effect.messages), false));
        return;
      case "dial":
        this.#dial(effect).catch(() => {
          if (this.#isOpen) this.#carryOut(this.#machine.dialFailed(effect.id, this.#nowMs()));
        });
        return;
      case "event":
        this.#feed.publish(effect.event);
        return;
      case "departed":
        this.#departed.resolve();
        return;
      case "joined-cluster":
        return;
      default:
        effect satisfies never;
    }
  }

  async #dial({ id, to, message, timeoutMs }: Effect & { readonly kind: "dial" }): Promise<void> {
    const frame = this.#envelope.wrap(encodeStreamMessage(message), true);
    await this.#transport.dial(to, frame, timeoutMs, (bytes) => {
      const answer = this.#openFrame(bytes);
      if (answer === undefined) throw new Error(`${to} sent an invalid answer`);
      if (!this.#isOpen) return undefined;
      const { reply, effects } = this.#machine.dialAnswered(id, answer, this.#nowMs());
      this.#carryOut(effects);
      return reply === undefined ? undefined : this.#envelope.wrap(encodeStreamMessage(reply), true);
    });
  }

  /** Sets a single timer for the earliest deadline. */
  #arm(): void {
    const dueMs = this.#machine.nextDueMs;
    if (!this.#isOpen || (this.#timer !== undefined && this.#timerMs === dueMs)) return;
    clearTimeout(this.#timer);
    this.#timerMs = dueMs;
    const waitMs = Math.min(sleepMaxMs, Math.max(0, dueMs - this.#nowMs()));
    this.#timer = setTimeout(() => this.#wake(), Math.ceil(waitMs));
  }

  #wake(): void {
    this.#timer = undefined;
    this.#carryOut(this.#nowMs() >= this.#machine.nextDueMs ? this.#machine.tick(this.#nowMs()) : []);
  }

  #nowMs(): number {
    return this.#options.clock.monotonicMs();
  }
}

function streamMessageOf(payload: Uint8Array): StreamMessage | undefined {
  const decoded = decodeStreamMessage(payload);
  return decoded.ok ? decoded.value : undefined;
}

function noFaults(): Record<EnvelopeFault, number> {
  return Object.fromEntries(envelopeFaults.map((fault) => [fault, 0])) as Record<EnvelopeFault, number>;
}
