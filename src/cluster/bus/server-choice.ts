/**
 * Chooses the NATS server to connect to next, and how long to wait for it. Pure.
 *
 * A host that is gone costs the whole time limit. So the limit is short while there are other servers to try, and grows
 * with each round, in case all of them are slow.
 */

/** A server that was tried or lost within this time comes after the others. */
const recentMs = 10_000;
const firstTimeoutMs = 1_500;

export interface ServerTry {
  readonly server: string;
  readonly timeoutMs: number;
}

export class ServerChoice {
  readonly #timeoutMaxMs: number;
  /** By server, the one that was tried longest ago first. */
  readonly #triedAtMs = new Map<string, number>();
  /** Since the last connection was lost. */
  #tries = 0;
  #preferred: string | undefined;

  constructor(timeoutMaxMs: number) {
    this.#timeoutMaxMs = timeoutMaxMs;
  }

  /** `servers`: best first; at least one. */
  next(servers: readonly string[], nowMs: number): ServerTry {
    for (const known of this.#triedAtMs.keys()) if (!servers.includes(known)) this.#triedAtMs.delete(known);
    const isRested = (one: string): boolean => nowMs - (this.#triedAtMs.get(one) ?? -recentMs) >= recentMs;
    const [oldest = ""] = this.#triedAtMs.keys();
    const isFirstRound = this.#tries < servers.length;
    const untried = servers.find((one) => !this.#triedAtMs.has(one));
    const preferred = servers.find((one) => one === this.#preferred);
    this.#preferred = undefined;
    const server = preferred ?? (isFirstRound ? servers.find(isRested) : untried) ?? oldest;
    const round = Math.floor(this.#tries++ / servers.length);
    this.#note(server, nowMs);
    const timeoutMs = servers.length === 1 ? this.#timeoutMaxMs : firstTimeoutMs * (round + 1);
    return { server, timeoutMs: Math.min(timeoutMs, this.#timeoutMaxMs) };
  }

  /** The next attempt goes to this server, which is known to work. */
  prefer(server: string): void {
    this.#preferred = server;
  }

  lost(server: string, nowMs: number): void {
    this.#tries = 0;
    this.#note(server, nowMs);
  }

  #note(server: string, nowMs: number): void {
    this.#triedAtMs.delete(server);
    this.#triedAtMs.set(server, nowMs);
  }
}
