/** Sends a long message less often, because each of its numbers takes a packet. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";

const pausePerNumberMs = 2;
/** The agent looks every half second, so a message is repeated within a second. The peer's kernel keeps it for two. */
const repeatMs = 450;

export class MessagePace {
  readonly #sent = new Map<IpAddress, { readonly text: string; readonly atMs: number }>();

  /** If so, the caller must send the message. */
  isDue(peer: IpAddress, numbers: readonly number[], nowMs: number): boolean {
    const text = numbers.join();
    const last = this.#sent.get(peer);
    const pauseMs = last?.text === text ? repeatMs : Math.min(numbers.length * pausePerNumberMs, repeatMs);
    if (last !== undefined && nowMs - last.atMs < pauseMs) return false;
    this.#sent.set(peer, { text, atMs: nowMs });
    return true;
  }
}
