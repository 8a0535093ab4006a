/**
 * Chooses the coordinator that a caller asks next. Pure: the caller reports the outcome of each attempt and the time
 * since it began.
 *
 * One round asks every endpoint once, and any leader that a follower names immediately. If a round reaches no
 * coordinator, the caller gives up. If it reaches only followers, an election may be in progress, and another round
 * starts after a delay.
 */

export type TryOutcome =
  | { readonly kind: "unreachable"; readonly cause: string }
  /** `leader`: the endpoint that the follower names. `cause`: the follower's message. */
  | { readonly kind: "not-leader"; readonly leader?: string; readonly cause: string };

export type NextTry =
  /** `reasons`: present when a new round begins, with the outcomes of the last one. */
  | { readonly kind: "try"; readonly endpoint: string; readonly waitMs: number; readonly reasons?: readonly string[] }
  /** `reasons`: each endpoint asked in the last round, with the outcome. */
  | { readonly kind: "give-up"; readonly reasons: readonly string[] };

/** Longer than an election takes, also while the NATS servers restart. */
export const leaderlessMsMax = 45_000;
const roundWaitMs = 250;

export class Route {
  readonly #endpoints: readonly string[];
  #asked = new Map<string, string>();
  #sawFollower = false;

  /** `endpoints` in order of preference; at least one. */
  constructor(endpoints: readonly string[]) {
    this.#endpoints = endpoints;
  }

  first(): string {
    return this.#ask(this.#endpoints[0] ?? "");
  }

  after(endpoint: string, outcome: TryOutcome, elapsedMs: number): NextTry {
    this.#asked.set(endpoint, reasonOf(outcome));
    if (outcome.kind === "not-leader") {
      this.#sawFollower = true;
      const { leader } = outcome;
      if (leader !== undefined && !this.#asked.has(leader)) return this.#try(leader, 0);
    }
    const untried = this.#endpoints.find((candidate) => !this.#asked.has(candidate));
    if (untried !== undefined) return this.#try(untried, 0);
    if (!this.#sawFollower || elapsedMs >= leaderlessMsMax) return { kind: "give-up", reasons: this.#reasons() };
    const reasons = this.#reasons();
    this.#asked = new Map();
    this.#sawFollower = false;
    return { ...this.#try(this.#endpoints[0] ?? "", roundWaitMs), reasons };
  }

  #try(endpoint: string, waitMs: number): NextTry {
    return { kind: "try", endpoint: this.#ask(endpoint), waitMs };
  }

  #ask(endpoint: string): string {
    this.#asked.set(endpoint, "asked");
    return endpoint;
  }

  #reasons(): string[] {
    return [...this.#asked].map(([endpoint, reason]) => `${endpoint}: ${reason}`);
  }
}

function reasonOf(outcome: TryOutcome): string {
  switch (outcome.kind) {
    case "unreachable":
      return outcome.cause;
    case "not-leader":
      return outcome.leader === undefined ? outcome.cause : `names ${outcome.leader} as the leader`;
    default:
      return outcome satisfies never;
  }
}
