/**
 * Keeps the stream of connection events. Without a configured size, its limit grows with the room in NATS, and shrinks only
 * when other streams or the store have none. It grows only when all others exist, because their settings may ask for much.
 */
import type { NatsConnection, StreamInfo } from "nats";
import {
  chosenLimit,
  chosenLimitText,
  growthsFrom,
  halved,
  historyBytesMin,
  isChosenLimit,
} from "../../cluster/bus/history-size.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { lacksStorage, noStorage, StorageLacking, translated } from "../../cluster/bus/nats-fault.ts";
import { findStream, managerOf } from "../../cluster/bus/nats-streams.ts";
import { firstWithRoom } from "../../cluster/bus/stream-room.ts";
import { newStreamBytesMax } from "../../cluster/bus/stream-sizes.ts";
import { streamNames } from "../../cluster/bus/stream-snapshot.ts";
import { clusterStream } from "../../cluster/membership/events.ts";
import { connectionSubjects, connectionStreamName as name } from "../../core/api/connection-events.ts";
import { flowStreamName } from "../../core/flow/events.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { CoordinatorConfig } from "../config.ts";
import { auditStreamName, remapStreamName } from "./remap-feed.ts";

export interface HistoryOptions {
  readonly config: Pick<CoordinatorConfig, "connectionRetention" | "store">;
  readonly bus: NatsBus;
  /** Whether NATS has just refused a write of the store for lack of room. */
  readonly store: { readonly isOutOfStorage: boolean };
  readonly clock: Pick<Clock, "sleep">;
  readonly log: Logger;
}

/** JetStream discards repeated batches for this long. */
const duplicateWindowMs = 120_000;
/** Long enough for the others to use the room that the history has given up. */
const roundMs = 3_000;
/** A trial fails as long as a server of a NATS cluster is down. */
const afterFaultMs = 15_000;

const otherStreamBytes = {
  [flowStreamName]: newStreamBytesMax.flows,
  [remapStreamName]: newStreamBytesMax.remaps,
  [auditStreamName]: newStreamBytesMax.audit,
  [clusterStream.name]: newStreamBytesMax.cluster,
};

export class HistoryKeeper {
  readonly #options: HistoryOptions;
  /** The keeper enforces this limit itself. A server whose streams reserve more than it has refuses to lower a limit. */
  #ownLimitBytes: number | undefined;
  /** The room may have changed. */
  #isDue = true;
  #awaitsOthers = false;

  constructor(options: HistoryOptions) {
    this.#options = options;
  }

  /** Creates the stream, or applies the configuration to it. Throws BusError. */
  async ensure(signal: AbortSignal): Promise<void> {
    const { bus, config } = this.#options;
    const { maxAgeMs, maxBytes: configured } = config.connectionRetention;
    const connection = await bus.connection(signal);
    const present = await abortable(infoOf(connection), signal);
    const maxBytes =
      present === undefined
        ? await abortable(this.#firstLimit(connection, signal), signal)
        : (configured ?? Math.max(historyBytesMin, present.config.max_bytes, present.state.bytes));
    const description = configured === undefined ? chosenLimitText(maxBytes) : "";
    const limits = { maxAgeMs, maxBytes, duplicateWindowMs, replicas: config.store.replicas };
    await bus.ensureStream(
      { name, subjects: [connectionSubjects], ...limits, description, isCompressed: true },
      signal,
    );
    this.#isDue = true;
  }

  /** Adapts a limit that a coordinator has chosen, until the signal aborts. NATS has other room only after its restart. */
  async run(signal: AbortSignal): Promise<never> {
    const { bus, store, clock, log } = this.#options;
    using _status = bus.onStatus(() => {
      this.#isDue = true;
    });
    for (let logged = ""; ; await clock.sleep(roundMs, signal)) {
      const hasWork = this.#isDue || this.#awaitsOthers || store.isOutOfStorage || this.#ownLimitBytes !== undefined;
      if (!bus.connected || !hasWork) continue;
      try {
        await abortable(this.#adapt(await bus.connection(signal), signal), signal);
      } catch (error) {
        signal.throwIfAborted();
        if (String(error) !== logged) log.warn({ error }, "could not adapt the size of the history; trying again");
        logged = String(error);
        this.#isDue = true;
        if (!store.isOutOfStorage) await clock.sleep(afterFaultMs, signal);
      }
    }
  }

  /** Remaps need the other streams. So this one is created only if the missing ones have room too. */
  async #firstLimit(connection: NatsConnection, signal: AbortSignal): Promise<number> {
    const { maxBytes: configured } = this.#options.config.connectionRetention;
    const spareBytes = await this.#missingBytes(connection, signal);
    const least = configured ?? historyBytesMin;
    // A server of version 2.9 leaves the files of a stream that no longer fits. The new stream keeps as many as its limit allows.
    const larger = configured === undefined && spareBytes === 0 ? growthsFrom(0) : [];
    const found = await this.#firstWithRoom(connection, [
      ...larger,
      { maxBytes: least, roomBytes: least + spareBytes },
    ]);
    if (found === undefined) throw new StorageLacking(`could not create the stream ${name}: ${noStorage}`);
    return found.maxBytes;
  }

  async #adapt(connection: NatsConnection, signal: AbortSignal): Promise<void> {
    const [wasDue, hasWaited] = [this.#isDue, this.#awaitsOthers];
    this.#isDue = false;
    this.#awaitsOthers = false;
    const info = await infoOf(connection);
    if (info === undefined || !isChosenLimit(info.config)) {
      this.#ownLimitBytes = undefined;
      return;
    }
    if (this.#options.store.isOutOfStorage) return await this.#giveWay(connection, info, info.state.bytes);
    const roomBytes = await this.#missingBytes(connection, signal);
    this.#awaitsOthers = roomBytes > 0;
    if (this.#awaitsOthers && wasDue && !(await this.#firstWithRoom(connection, [{ roomBytes }])))
      return await this.#giveWay(connection, info, this.#ownLimitBytes ?? info.config.max_bytes);
    if (!this.#awaitsOthers && (wasDue || hasWaited)) {
      // The servers of a cluster report their reservations late, so a trial just after a change would find too much room.
      if (info.config.num_replicas > 1) await this.#options.clock.sleep(roundMs, signal);
      const growth = await this.#firstWithRoom(connection, growthsFrom(info.config.max_bytes));
      if (growth !== undefined) return await this.#grow(connection, info.config.max_bytes, growth.maxBytes);
    }
    if (this.#ownLimitBytes !== undefined) await this.#lower(connection, info, this.#ownLimitBytes);
  }

  async #grow(connection: NatsConnection, fromBytes: number, maxBytes: number): Promise<void> {
    // Another coordinator may have been faster.
    const config = (await infoOf(connection))?.config;
    if (config === undefined || !isChosenLimit(config) || config.max_bytes >= maxBytes) return;
    if (config.max_bytes !== fromBytes) {
      this.#isDue = true;
      return;
    }
    await setLimit(connection, maxBytes);
    this.#ownLimitBytes = undefined;
    this.#options.log.info({ stream: name, maxBytes }, "raised the size limit of the history");
  }

  async #giveWay(connection: NatsConnection, info: StreamInfo, fromBytes: number): Promise<void> {
    const maxBytes = halved(fromBytes);
    // The next round looks whether the others have room by then.
    this.#isDue = true;
    if (maxBytes >= (this.#ownLimitBytes ?? info.config.max_bytes)) return;
    this.#options.log.warn({ stream: name, maxBytes }, "NATS lacks room for other streams; shortening the history");
    await this.#lower(connection, info, maxBytes);
  }

  async #lower(connection: NatsConnection, { state }: StreamInfo, maxBytes: number): Promise<void> {
    try {
      await setLimit(connection, maxBytes);
      this.#ownLimitBytes = undefined;
    } catch (error) {
      if (!lacksStorage(error)) throw error;
      this.#ownLimitBytes = maxBytes;
      if (state.bytes <= maxBytes) return;
      const seq = state.first_seq + Math.ceil(state.messages * (1 - maxBytes / state.bytes));
      const purging = managerOf(connection).then(({ streams }) => streams.purge(name, { seq }));
      await translated(`shorten the stream ${name}`, purging);
    }
  }

  /** What the other streams that don't exist yet reserve by default. */
  async #missingBytes(connection: NatsConnection, signal: AbortSignal): Promise<number> {
    const existing = await streamNames(connection, signal);
    return Object.entries(otherStreamBytes).reduce(
      (sum, [other, bytes]) => (existing.includes(other) ? sum : sum + bytes),
      0,
    );
  }

  #firstWithRoom<Wish extends { readonly roomBytes: number }>(
    connection: NatsConnection,
    wishes: readonly Wish[],
  ): Promise<Wish | undefined> {
    return firstWithRoom(connection, wishes, this.#options.config.store.replicas);
  }
}

function infoOf(connection: NatsConnection): Promise<StreamInfo | undefined> {
  const finding = managerOf(connection).then((manager) => findStream(manager, name));
  return translated(`read the state of the stream ${name}`, finding);
}

async function setLimit(connection: NatsConnection, maxBytes: number): Promise<void> {
  const updating = managerOf(connection).then(({ streams }) => streams.update(name, chosenLimit(maxBytes)));
  await translated(`change the size limit of the stream ${name}`, updating);
}
