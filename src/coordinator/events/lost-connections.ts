/**
 * The leader publishes connection events for an instance whose agent is absent: gaps while it may come back, and `closed`
 * for each connection once it is lost. Nothing waits for this. Repeats have the same ids, also those of a returning agent.
 */
import { eventsOf, lastBatch } from "../../cluster/bus/connection-history.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import type { StoredMessage } from "../../cluster/bus/nats-streams.ts";
import {
  type ConnectionSources,
  type Owner,
  type TrackedFlows,
  trackedFlows,
  unclosedConnections,
} from "../../cluster/rpc/client/unclosed-connections.ts";
import { connectionStreamName, connectionSubject, type GapCause } from "../../core/api/connection-events.ts";
import { eventsPerBatch } from "../../core/connections/event-queue.ts";
import { batchText, closedText, describe, gapText, openedText } from "../../core/connections/event-text.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { type AbsentOwner, absentOwners } from "./absent-owners.ts";

export interface LostConnectionsParts extends ConnectionSources {
  readonly bus: ConnectionSources["bus"] & Pick<NatsBus, "hasStream" | "publish">;
  /** Undefined unless this coordinator leads. */
  cluster(): ClusterState | undefined;
  /** A floating address's host is lost when it has been silent for this long. */
  readonly silentMs: number;
  readonly processId: string;
  readonly clock: Clock;
  readonly log: Logger;
}

interface Absence {
  owner: AbsentOwner;
  readonly sinceMs: number;
  standingSinceMs: number;
  /** The leader reads the owner's last batch when the absence has lasted this long. */
  readAfterMs: number;
  /** The stream's sequence number of the last batch that the leader has read or published. 0 if the owner had no batch. */
  sequence?: bigint;
  /** Time of the last event before the absence. */
  fromMs?: number;
  /** What the trackers had before a remap made them forget it. */
  tracked?: TrackedFlows;
  isClosed?: true;
}

const lookMs = 1_000;
/** An agent that can't reach the leader may still publish. It gets a gap only after it has published nothing for this long. */
const quietMs = 10_000;
/** An agent that restarts, or that looks for a new leader, is back sooner. The gaps begin at the agent's last event. */
const firstGapMs = 2 * quietMs;

export class LostConnections {
  readonly #parts: LostConnectionsParts;
  readonly #absences = new Map<string, Absence>();
  #messages = 0;

  constructor(parts: LostConnectionsParts) {
    this.#parts = parts;
  }

  /** Throws the abort reason. */
  async run(signal: AbortSignal): Promise<never> {
    const { bus, clock, log } = this.#parts;
    for (let fault = ""; ; await nextPulse(clock, lookMs, signal)) {
      this.#look();
      const open = [...this.#absences.values()].filter(({ isClosed }) => !isClosed);
      try {
        if (open.length > 0 && (await bus.hasStream(connectionStreamName, signal)))
          for (const absence of open) await this.#serve(absence, signal);
      } catch (error) {
        signal.throwIfAborted();
        if (fault !== String(error)) log.warn({ error }, "could not publish an absent agent's events: trying again");
        fault = String(error);
      }
    }
  }

  #look(): void {
    const cluster = this.#parts.cluster();
    const nowMs = this.#parts.clock.monotonicMs();
    const known = [...this.#absences.values()].flatMap(({ owner, isClosed }) => (isClosed ? [] : [owner]));
    const owners = cluster && absentOwners(cluster, known);
    for (const name of this.#absences.keys()) if (!owners?.has(name)) this.#absences.delete(name);
    for (const [name, owner] of owners ?? []) {
      const absence = this.#absences.get(name);
      if (absence === undefined)
        this.#absences.set(name, { owner, sinceMs: nowMs, standingSinceMs: nowMs, readAfterMs: quietMs });
      else if (absence.owner.standing !== owner.standing) {
        absence.owner = owner;
        absence.standingSinceMs = nowMs;
      }
    }
  }

  async #serve(absence: Absence, signal: AbortSignal): Promise<void> {
    const { clock, silentMs } = this.#parts;
    const { owner, sinceMs, standingSinceMs } = absence;
    const nowMs = clock.monotonicMs();
    // A loss that is older than the absence is one from the stored remaps, and that host may be about to connect.
    const isLost = owner.standing === "lost" && (standingSinceMs > sinceMs || nowMs - sinceMs >= firstGapMs);
    if (isLost || (owner.standing === "silent" && nowMs - standingSinceMs >= silentMs))
      return await this.#close(absence, signal);
    if (owner.standing === "moving" && !absence.tracked?.isComplete)
      absence.tracked = await trackedFlows(this.#parts, owner, signal);
    if (nowMs - sinceMs >= absence.readAfterMs) await this.#publishGapIfQuiet(absence, nowMs - sinceMs, signal);
  }

  async #publishGapIfQuiet(absence: Absence, absentMs: number, signal: AbortSignal): Promise<void> {
    const last = await this.#last(absence.owner, signal);
    const sequence = last?.sequence ?? 0n;
    if (sequence === absence.sequence) {
      absence.sequence = await this.#publishGap(absence, "agent-down", last, signal);
      absence.readAfterMs = 2 * absentMs;
    } else {
      absence.sequence = sequence;
      absence.readAfterMs = absentMs + quietMs;
      delete absence.fromMs;
    }
  }

  /** The gap comes last, and so shows the next leader that nothing is left to do. */
  async #close(absence: Absence, signal: AbortSignal): Promise<void> {
    const { bus, clock, log } = this.#parts;
    const { owner } = absence;
    const last = await this.#last(owner, signal);
    const [newest] = last === undefined ? [] : eventsOf(last);
    if (newest?.event !== "gap" || newest.cause !== "host-lost") {
      const tracked = absence.tracked ?? (await trackedFlows(this.#parts, owner, signal));
      const isComplete = tracked.isComplete && tracked.flows.length > 0;
      const lost = await unclosedConnections(bus, { ...owner, last }, { ...tracked, isComplete }, signal);
      const ending = { atMs: clock.nowMs(), end: "lost" } as const;
      for (let start = 0; start < lost.length; start += eventsPerBatch) {
        const texts = lost.slice(start, start + eventsPerBatch).flatMap((connection) => {
          const described = describe(owner.instance, connection, connection.id);
          return [...(connection.needsOpened ? [openedText(described)] : []), closedText(described, ending)];
        });
        await this.#publish(owner, texts, signal);
      }
      await this.#publishGap(absence, "host-lost", last, signal);
      log.info({ ...owner, connections: lost.length }, "published the ends of a lost instance's connections");
    }
    absence.isClosed = true;
    delete absence.tracked;
  }

  #last({ address, instance }: Owner, signal: AbortSignal): Promise<StoredMessage | undefined> {
    return lastBatch(this.#parts.bus, connectionSubject(address, instance), signal);
  }

  #publishGap(
    absence: Absence,
    cause: GapCause,
    last: StoredMessage | undefined,
    signal: AbortSignal,
  ): Promise<bigint> {
    const { clock } = this.#parts;
    const { owner, sinceMs } = absence;
    const toMs = clock.nowMs();
    const lastAt = last && eventsOf(last).at(-1)?.at;
    const absentMs = Math.ceil(clock.monotonicMs() - sinceMs);
    absence.fromMs ??= lastAt === undefined ? toMs - absentMs - firstGapMs : Date.parse(lastAt);
    return this.#publish(
      owner,
      [gapText(owner.instance, owner.address, { cause, fromMs: absence.fromMs, toMs })],
      signal,
    );
  }

  #publish({ address, instance }: Owner, texts: readonly string[], signal: AbortSignal): Promise<bigint> {
    const { bus, processId } = this.#parts;
    const messageId = `${processId} ${this.#messages++}`;
    return bus.publish(connectionSubject(address, instance), Buffer.from(batchText(texts)), { messageId, signal });
  }
}
