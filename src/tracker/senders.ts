/** The instances that publish events of a shard: whose messages are missing, and who forwards the flows of others. */
import type { IpAddress } from "../core/flow/address.ts";
import type { Forward } from "../core/flow/events.ts";
import { Forwarders } from "./forwarders.ts";
import { newSender, type Sender } from "./sender.ts";

export class Senders {
  readonly #senders = new Map<string, Sender>();
  readonly #broken = new Set<string>();
  readonly #forwarders = new Forwarders();

  /** Creates the sender if it is unknown. */
  of(instance: string): Sender {
    let sender = this.#senders.get(instance);
    if (sender === undefined) {
      sender = newSender(instance);
      this.#senders.set(instance, sender);
    }
    return sender;
  }

  known(instance: string): Sender | undefined {
    return this.#senders.get(instance);
  }

  all(): Iterable<Sender> {
    return this.#senders.values();
  }

  /** Senders with missing messages. */
  broken(): ReadonlySet<string> {
    return this.#broken;
  }

  mark(sender: Sender, broken: boolean): void {
    sender.broken = broken;
    if (broken) this.#broken.add(sender.instance);
    else this.#broken.delete(sender.instance);
  }

  /** Replaces the list of owners whose flows the sender forwards. */
  setForwards(sender: Sender, forwards: readonly Forward[]): void {
    sender.forwards = forwards;
    this.#forwarders.set(sender.instance, forwards);
  }

  /** The forwarder for each owner whose flows at this address are forwarded. Undefined: none are. */
  forwardersAt(address: IpAddress): ReadonlyMap<string, string> | undefined {
    return this.#forwarders.at(address);
  }

  via(address: IpAddress, owner: string): string | undefined {
    return this.#forwarders.via(address, owner);
  }

  restore(sender: Sender): void {
    this.#senders.set(sender.instance, sender);
    if (sender.broken) this.#broken.add(sender.instance);
    this.#forwarders.set(sender.instance, sender.forwards ?? []);
  }
}
