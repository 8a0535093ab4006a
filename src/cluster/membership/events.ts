/**
 * Publishes changes of the membership on NATS: subjects `baton.cluster.member-<what>` and `baton.cluster.members`,
 * stored in the stream BATON_CLUSTER. cluster.proto documents the messages.
 *
 * Every coordinator receives every change, and only the leader publishes. The others keep each change for a minute, so
 * that the next leader can publish what happens while nobody leads. The message id is derived from the change, so
 * JetStream stores a change once, whichever coordinator publishes it. JetStream remembers ids for longer than
 * coordinators keep changes.
 */

import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { News } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { Bus, StreamConfig } from "../bus/bus.ts";
import { newStreamBytesMax } from "../bus/stream-sizes.ts";
import type { ClusterMember, Membership } from "./membership.ts";

const dayMs = 86_400_000;

export const clusterStream = {
  name: "BATON_CLUSTER",
  subjects: ["baton.cluster.*"],
  maxAgeMs: 7 * dayMs,
  maxBytes: newStreamBytesMax.cluster,
  duplicateWindowMs: 120_000,
} satisfies Omit<StreamConfig, "replicas">;

/** Maximum number of changes that wait for a leader or for the bus. */
const waitingMax = 1_024;
/** How long a change waits for a leader: half of the stream's duplicate window. */
const waitingMaxMs = 60_000;
/** Period of the looks for a new term, and of retries. A change is published at once. */
const pollMs = 500;

/** Changes of load are not published: they would fill most of the stream, and `ListMembers` returns the loads. */
const eventOf = {
  joined: "member-joined",
  updated: "member-updated",
  suspect: "member-suspect",
  refuted: "member-alive",
  dead: "member-dead",
  left: "member-left",
} as const;

interface Waiting {
  readonly event: string;
  readonly atMs: number;
  readonly body: { readonly member: object };
  readonly id: string;
}

export interface ClusterEventsOptions {
  readonly membership: Membership;
  /** The term in which this process leads, or undefined if it does not lead. */
  readonly term: () => bigint | undefined;
  readonly bus: Pick<Bus, "publish">;
  readonly clock: Clock;
  readonly log: Logger;
}

export class ClusterEvents {
  readonly #options: ClusterEventsOptions;
  readonly #waiting: Waiting[] = [];
  readonly #news = new News();
  #listedIn: bigint | undefined;
  #missed = false;

  constructor(options: ClusterEventsOptions) {
    this.#options = options;
  }

  /** Receives and publishes changes until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#receive(signal), this.#publish(signal)]);
  }

  async #receive(signal: AbortSignal): Promise<void> {
    const { membership, clock } = this.#options;
    try {
      for await (const change of membership.changes(signal)) {
        if (change.kind === "members") this.#missed = true;
        if (change.kind === "members" || change.kind === "load" || change.kind === "conflict") continue;
        const event = eventOf[change.kind];
        const { name, gossip, incarnation } = change.member;
        const id = `${event} ${name} ${gossip} ${incarnation}`;
        this.#waiting.push({ event, atMs: clock.nowMs(), body: { member: memberJson(change.member) }, id });
        this.#news.notify();
        if (this.#waiting.length <= waitingMax) continue;
        this.#waiting.shift();
        this.#missed = true;
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  async #publish(signal: AbortSignal): Promise<void> {
    const { term, clock, log } = this.#options;
    try {
      for (;;) {
        await this.#news.waitOrPulse(clock, pollMs, signal);
        const current = term();
        try {
          if (current === undefined) this.#forget(clock.nowMs() - waitingMaxMs);
          else await this.#lead(current, signal);
        } catch (error) {
          signal.throwIfAborted();
          log.warn({ error }, "could not publish a membership change to NATS; trying again");
        }
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  async #lead(term: bigint, signal: AbortSignal): Promise<void> {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      await this.#send(term, next.event, next.atMs, next.body, next.id, signal);
      // A full queue may have dropped its first entries meanwhile.
      if (this.#waiting[0] === next) this.#waiting.shift();
      if (this.#options.term() !== term) return;
    }
    if (this.#listedIn === term && !this.#missed) return;
    this.#missed = false;
    const members = this.#options.membership.members().map(memberJson);
    const nowMs = this.#options.clock.nowMs();
    await this.#send(term, "members", nowMs, { members }, `members ${term} ${nowMs}`, signal);
    this.#listedIn = term;
  }

  async #send(
    term: bigint,
    event: string,
    atMs: number,
    body: object,
    messageId: string,
    signal: AbortSignal,
  ): Promise<void> {
    const by = this.#options.membership.self.name;
    const text = JSON.stringify({ event, at: new Date(atMs).toISOString(), term: Number(term), by, ...body });
    await this.#options.bus.publish(`baton.cluster.${event}`, new TextEncoder().encode(text), { messageId, signal });
  }

  #forget(beforeMs: number): void {
    const kept = this.#waiting.findIndex(({ atMs }) => atMs >= beforeMs);
    this.#waiting.splice(0, kept < 0 ? this.#waiting.length : kept);
  }
}

function memberJson(member: ClusterMember): object {
  const { name, roles, state, services, labels, hosting, characteristics, gossip, incarnation } = member;
  return {
    name,
    roles,
    address: addressOf(member),
    state,
    ...loadFieldsOf(member),
    services,
    labels,
    // Released subscribers reject the value "reserve".
    ...(roles.includes("tracker") && { hosting: hosting === "reserve" ? "ready" : hosting }),
    ...(characteristics && { cpus: characteristics.cpus, memoryMiB: characteristics.memoryMiB }),
    gossip,
    incarnation,
  };
}

/** Released readers expect `load` to be a number. */
export function loadFieldsOf({ load }: Pick<ClusterMember, "load">): { load: number; loadUnknown?: true } {
  return load === undefined ? { load: 0, loadUnknown: true } : { load };
}

/** The member's gRPC endpoint, or its gossip address if it has none. */
export function addressOf({ services, gossip }: ClusterMember): string {
  return services["grpc"] ?? gossip;
}
