/**
 * Subscribes to packets that nftables logs to nflog groups, and receives them in a worker thread.
 *
 * Lost packets are counted by the sequence numbers that the kernel gives to the packets of a group. A process may have
 * several subscriptions, but a group has only one subscriber in a network namespace.
 */
import { siblingModule } from "../../runtime/installation.ts";
import { EventWorker } from "../netlink/worker-stream.ts";
import type { LoggedPacket, NflogOptions } from "./nflog-source.ts";

export interface NflogStart extends Partial<NflogOptions> {
  readonly groups: readonly number[];
  /** Called on the main thread with a few packets at a time. */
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
  #worker: EventWorker | undefined;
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
    self.#worker = await EventWorker.open<readonly LoggedPacket[]>({
      module: siblingModule("nflog-source", import.meta.url),
      options,
      handle: (event) => {
        if (event.kind === "failed") return start.fail(event.error);
        if (event.kind === "overflow") return;
        for (const packet of event.records) self.#count(packet);
        if (event.records.length > 0) start.handle(event.records);
      },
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
    await this.#worker?.[Symbol.asyncDispose]();
  }

  #count(packet: LoggedPacket): void {
    const expected = this.#nextSequence.get(packet.group) ?? 0;
    this.#lost += (packet.sequence - expected) >>> 0;
    this.#nextSequence.set(packet.group, (packet.sequence + 1) >>> 0);
  }
}
