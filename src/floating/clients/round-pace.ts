/** Repeats a long round less often, because each of its numbers takes a packet. A round with news leaves at once. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";

const pausePerNumberMs = 5;
/** The agent looks every half second, so a round is repeated within a second. The peer's kernel keeps it for two. */
const pauseMaxMs = 750;

export class RoundPace {
  readonly #sent = new Map<IpAddress, { readonly text: string; readonly atMs: number }>();

  /** If so, the caller must send the round. */
  isDue(peer: IpAddress, numbers: readonly number[], nowMs: number): boolean {
    const text = numbers.join();
    const last = this.#sent.get(peer);
    if (last?.text === text && nowMs - last.atMs < Math.min(numbers.length * pausePerNumberMs, pauseMaxMs))
      return false;
    this.#sent.set(peer, { text, atMs: nowMs });
    return true;
  }
}
