/**
 * Judges from heartbeats which peers are dead. The kernel finds that out by itself, but only after it has lost clients'
 * packets. A peer's kernel returns a heartbeat without its agent. Pure.
 */
import type { IpAddress } from "../core/flow/address.ts";

const missesMax = 3;
/** A round tests at most this many answering peers, and as many silent ones. Further peers take turns. */
const beatsMax = 10;

export class Heartbeats {
  /** Lost heartbeats in a row. The peer whose turn is next comes first. */
  readonly #misses = new Map<IpAddress, number>();
  /** For each peer that has ever answered: its lost heartbeats in rounds in which another peer answered. */
  readonly #provenMisses = new Map<IpAddress, number>();
  #sent: readonly IpAddress[] = [];

  get dead(): Set<IpAddress> {
    return new Set([...this.#misses].flatMap(([peer, misses]) => (misses >= missesMax ? peer : [])));
  }

  /** The dead peers that the rules don't ask. If all peers fell silent together, this node's own link may be down, so none is skipped. */
  get skipped(): Set<IpAddress> {
    return new Set([...this.dead].filter((peer) => (this.#provenMisses.get(peer) ?? missesMax) >= missesMax));
  }

  setPeers(peers: ReadonlySet<IpAddress>, wasDead: (peer: IpAddress) => boolean): void {
    for (const counts of [this.#misses, this.#provenMisses])
      for (const peer of counts.keys()) if (!peers.has(peer)) counts.delete(peer);
    for (const peer of peers) if (!this.#misses.has(peer)) this.#misses.set(peer, wasDead(peer) ? missesMax : 0);
  }

  /** The last round counts against no peer. Call it if this node may have lost the answers. */
  cancelRound(): void {
    this.#sent = [];
  }

  /** Judges the last round. `back`: peers that answer after a miss. `next`: those to send to now. */
  round(hasAnswered: (peer: IpAddress) => boolean): Record<"died" | "back" | "next", readonly IpAddress[]> {
    const died: IpAddress[] = [];
    const back: IpAddress[] = [];
    const isConnected = this.#sent.some(hasAnswered);
    for (const peer of this.#sent) {
      const before = this.#misses.get(peer);
      if (before === undefined) continue;
      const misses = hasAnswered(peer) ? 0 : before + 1;
      const proven = this.#provenMisses.get(peer);
      if (misses === 0) this.#provenMisses.set(peer, 0);
      else if (isConnected && proven !== undefined) this.#provenMisses.set(peer, proven + 1);
      if (misses === missesMax) died.push(peer);
      if (misses < before) back.push(peer);
      this.#misses.delete(peer);
      this.#misses.set(peer, misses);
    }
    const peers = [...this.#misses.keys()];
    const steady = peers.filter((peer) => this.#misses.get(peer) === 0);
    const silent = peers.filter((peer) => this.#misses.get(peer) !== 0);
    this.#sent = [...steady.slice(0, beatsMax), ...silent.slice(0, beatsMax)];
    return { died, back, next: this.#sent };
  }
}
