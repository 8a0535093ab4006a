/**
 * Subscribes to packets that nftables logs to nflog groups.
 *
 * Lost packets are counted by the sequence numbers that the kernel gives to the packets of a group. A process may have
 * several subscriptions, but a group has only one subscriber in a network namespace.
 */
import { EventReader } from "../netlink/event-reader.ts";
import { type LoggedPacket, type NflogOptions, openEventSource } from "./nflog-source.ts";

export interface NflogStart extends Partial<NflogOptions> {
  readonly groups: readonly number[];
  /** Called with a few packets at a time. */
  readonly handle: (packets: readonly LoggedPacket[]) => void;
  /** Called when the subscription has ended unexpectedly. No other call follows. */
  readonly fail: (error: Error) => void;
}

/** Enough for the headers that identify the flow. */
const defaultSnapBytes = 128;
const defaultGatherPackets = 32;
const defaultGatherMs = 10;
const defaultReceiveBufferBytes = 4 * 1024 * 1024;

export class NflogSubscription implements AsyncDisposable {
  readonly #nextSequence = new Map<number, number>();
  #reader: Disposable | undefined;
  #lost = 0;

  private constructor() {}

  /**
   * Resolves when the groups are bound.
   * @throws KernelError EBUSY if another process has bound a group
   */
  static async open(start: NflogStart): Promise<NflogSubscription> {
    const self = new NflogSubscription();
    const options: NflogOptions = {
      groups: start.groups,
      snapBytes: start.snapBytes ?? defaultSnapBytes,
      gatherPackets: start.gatherPackets ?? defaultGatherPackets,
      gatherMs: start.gatherMs ?? defaultGatherMs,
      receiveBufferBytes: start.receiveBufferBytes ?? defaultReceiveBufferBytes,
    };
    self.#reader = new EventReader(openEventSource(options), {
      handle: (packets) => {
        for (const packet of packets) self.#count(packet);
        if (packets.length > 0) start.handle(packets);
      },
      overflow: () => undefined,
      fail: start.fail,
    });
    return self;
  }

  /**
   * Number of packets that the kernel could not deliver. A loss is noticed when the next packet of the group arrives.
   */
  get lost(): number {
    return this.#lost;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#reader?.[Symbol.dispose]();
  }

  #count(packet: LoggedPacket): void {
    const expected = this.#nextSequence.get(packet.group) ?? 0;
    this.#lost += (packet.sequence - expected) >>> 0;
    this.#nextSequence.set(packet.group, (packet.sequence + 1) >>> 0);
  }
}
