/**
 * Chooses the next coordinator to connect to, and the delay before that: the leader that a follower names, or else the
 * known coordinators in turn. One whose host does not answer costs seconds, so it is left out of the next turns.
 *
 * Delays are random, from zero to a limit that doubles with each consecutive failure, so that the nodes of a lost
 * coordinator do not reconnect together. A coordinator with many nodes tells them a longer limit for the first try, which
 * doubles with each connection that takes too long: a coordinator that is overrun gets fewer tries, not more. A hint
 * to the leader is followed without delay, but only a few times in a row: two coordinators that name each other would
 * otherwise keep a node switching between them.
 *
 * With many nodes, a coordinator that does not answer is more often busy than off. So they wait longer for a connection, and
 * leave that coordinator out of fewer turns.
 *
 * After the loss of a leader with few nodes the limit stays low for a while, so that they find the next one within two
 * seconds even if two coordinators refuse their connections first.
 *
 * A node may notice that its leader is silent just before the followers do. So it does not follow the first hint to that
 * leader, and asks the follower again.
 */

import { currentEndpoints, type EndpointList } from "../../../runtime/endpoint.ts";

/** Tries of other coordinators after which one that did not answer is tried again, in a small cluster. */
const restTries = 20;
/** Time limit for a connection. A host that is down does not answer at all. */
const connectMs = { min: 3_000, max: 15_000 };
/** Hints that are followed in a row without delay. */
const hintsMax = 3;
/** Delay before a follower that has named a silent leader is asked again. */
const askAgainMs = 500;
const firstBoundMs = 100;
const boundMaxMs = 2_000;
const searchBoundMs = 500;
/** Failures in a row to which `searchBoundMs` applies: about 30 s. Each of them is a line in the node's log. */
const searchFailuresMax = 120;
const spreadMaxMs = 120_000;
const spreadDoublingsMax = 3;

export interface EndpointTry {
  readonly endpoint: string;
  readonly waitMs: number;
}

export type ConnectionEnd =
  /** The coordinator is not the leader. `leader`: the endpoint that it names. */
  | { readonly kind: "not-leader"; readonly leader: string | undefined }
  /** The connection was lost or could not be made. `served`: states were received over it. */
  | { readonly kind: "lost"; readonly served: boolean }
  /** The leader has not kept its promise to be heard. */
  | { readonly kind: "silent" }
  /** The connection was neither accepted nor refused in time. */
  | { readonly kind: "timeout" };

export class EndpointChoice {
  readonly #endpoints: EndpointList;
  /** By endpoint: for how many more tries it is left out. */
  readonly #resting = new Map<string, number>();
  #last = "";
  /** The leader that fell silent, until a follower has named it or another leader has served the node. */
  #silent: string | undefined;
  readonly #random: () => number;
  #index: number;
  #hinted = 0;
  #failures = 0;
  #timeouts = 0;
  /** The time over which the last leader wanted its nodes spread. */
  #spreadMs = 0;

  /** `random` returns a number from 0 to below 1. It spreads a cluster's nodes over its coordinators. */
  constructor(endpoints: EndpointList, random: () => number) {
    const { length } = currentEndpoints(endpoints);
    if (length === 0) throw new RangeError("a node needs the endpoint of at least one coordinator");
    this.#endpoints = endpoints;
    this.#random = random;
    this.#index = Math.floor(random() * length);
  }

  get connectTimeoutMs(): number {
    return Math.min(connectMs.max, Math.max(connectMs.min, this.#spreadMs));
  }

  first(): EndpointTry {
    return { endpoint: this.#current(), waitMs: 0 };
  }

  /** `withinMs`: the time within which all nodes should reconnect, if the coordinator of this connection has told one. */
  after(end: ConnectionEnd, withinMs = 0): EndpointTry {
    this.#rest(end);
    if (withinMs > 0) {
      this.#spreadMs = withinMs;
      this.#timeouts = 0;
    }
    if (end.kind === "not-leader") this.#timeouts = 0;
    if (end.kind === "not-leader" && end.leader !== undefined && this.#hinted < hintsMax)
      return this.#afterHint(end.leader, withinMs);
    const lostLeader = end.kind === "silent" || (end.kind === "lost" && end.served);
    if (lostLeader) {
      this.#failures = 0;
      this.#silent = end.kind === "silent" ? this.#last : undefined;
    }
    // The coordinator that named the lost leader is asked again, because the next in turn may be that leader.
    if (!lostLeader || this.#hinted === 0) this.#index++;
    this.#hinted = 0;
    const within = end.kind === "timeout" ? this.#widenedSpreadMs() : withinMs;
    const bound = Math.max(within, Math.min(this.#boundLimitMs(), firstBoundMs * 2 ** this.#failures));
    this.#failures = Math.min(this.#failures + 1, searchFailuresMax);
    return { endpoint: this.#current(), waitMs: this.#random() * bound };
  }

  #afterHint(leader: string, withinMs: number): EndpointTry {
    if (leader === this.#silent) {
      this.#silent = undefined;
      return { endpoint: this.#last, waitMs: askAgainMs };
    }
    this.#hinted++;
    this.#last = leader;
    return { endpoint: leader, waitMs: this.#random() * withinMs };
  }

  #boundLimitMs(): number {
    const searches = this.#spreadMs > 0 && this.#failures < searchFailuresMax;
    return searches ? Math.min(boundMaxMs, Math.max(searchBoundMs, this.#spreadMs)) : boundMaxMs;
  }

  #widenedSpreadMs(): number {
    return Math.min(spreadMaxMs, this.#spreadMs * 2 ** Math.min(this.#timeouts++, spreadDoublingsMax));
  }

  #rest(end: ConnectionEnd): void {
    for (const [endpoint, tries] of this.#resting) {
      if (tries > 1 && endpoint !== this.#last) this.#resting.set(endpoint, tries - 1);
      else this.#resting.delete(endpoint);
    }
    const tries = Math.ceil((restTries * searchBoundMs) / Math.max(searchBoundMs, this.#spreadMs));
    if (end.kind === "timeout") this.#resting.set(this.#last, tries);
  }

  #current(): string {
    const endpoints = currentEndpoints(this.#endpoints);
    const turns = endpoints.map((_, step) => (this.#index + step) % endpoints.length);
    this.#index = turns.find((index) => !this.#resting.has(endpoints[index] ?? "")) ?? turns[0] ?? 0;
    this.#last = endpoints[this.#index] ?? "";
    return this.#last;
  }
}
