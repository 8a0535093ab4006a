/**
 * Moves the store to its next generation. One host does it:
 *
 * 1. It stores a plan with the move. Each host that has the store then admits only the control hosts' own keys.
 * 2. It saves all streams to its disk, and stores the next plan in the old store. Until then, any host can cancel the move.
 * 3. Its server restarts as the new generation, which the other hosts of a new cluster already run.
 * 4. It restores the streams, and only then tells the others of the plan. All servers of the new generation open.
 *
 * A coordinator that restarts continues with the step that its plan and its saved streams show.
 */

import { type NatsConnection, StorageType } from "nats";
import type { Identity } from "../../cluster/authority/identity.ts";
import { BusError } from "../../cluster/bus/bus.ts";
import { withoutSpareRoom } from "../../cluster/bus/history-size.ts";
import { serversRefusing } from "../../cluster/bus/nats-admission.ts";
import { translated } from "../../cluster/bus/nats-fault.ts";
import { greetingOf } from "../../cluster/bus/nats-greeting.ts";
import { NatsKvBucket } from "../../cluster/bus/nats-kv.ts";
import { keepsCopiesEqual, replicationVersionMin } from "../../cluster/bus/nats-version.ts";
import {
  clusterCopies,
  isCatchingUp,
  managedClusterName,
  streamsLackingCopies,
} from "../../cluster/bus/stream-copies.ts";
import { roomTrialStream } from "../../cluster/bus/stream-room.ts";
import { ports } from "../../core/api/ports.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { type WaitOptions, waitFor } from "../../runtime/retry.ts";
import type { HostKeys } from "./host-keys.ts";
import type { LocalServer } from "./local-server.ts";
import {
  type ControlHost,
  type ControlPlan,
  isClustered,
  planSchema,
  type StoreMovePlan,
  stayingHosts,
  storeHosts,
} from "./plan.ts";
import { afterMove, withMove } from "./plan-changes.ts";
import { type PlanLog, planKey } from "./plan-log.ts";
import type { SavedStore } from "./saved-store.ts";
import { atServer } from "./server-access.ts";

export interface StoreMoveOptions {
  readonly plans: PlanLog;
  readonly saved: SavedStore;
  readonly server: LocalServer;
  readonly identity: Identity;
  /** The bucket that has the plans. */
  readonly bucket: string;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** This host under the newest plan. */
export interface Situation {
  readonly plan: ControlPlan;
  readonly host: ControlHost;
  readonly keys: HostKeys;
}

const requestTimeoutMs = 10_000;
/** All members try to log in at a server that has just closed. */
const loginTimeoutMs = 10_000;
const copiesTimeoutMs = 60_000;
const copiesIntervalMs = 200;
const trialStream = "BATON_TRIAL";

/** Each method throws an error that says what its step waits for. */
export class StoreMove {
  readonly #options: StoreMoveOptions;

  constructor(options: StoreMoveOptions) {
    this.#options = options;
  }

  /** Whether this host has saved streams that the store of the plan lacks. */
  isRestoring({ store, move }: ControlPlan): boolean {
    const { generation } = this.#options.saved;
    return move === undefined && generation !== undefined && generation <= store.generation;
  }

  async begin(situation: Situation, move: StoreMovePlan, signal: AbortSignal): Promise<void> {
    const { plans, server, log } = this.#options;
    if (!server.usesFile())
      throw new Error(`the nats-server of ${situation.host.name} does not run with ${server.file}`);
    if (move.to.host === undefined) await this.#tryCluster(situation, move, signal);
    const created = await plans.createPlan(withMove(situation.plan, move));
    if (!created.ok) throw new Error(created.error.message);
    log.info({ to: move.to.host ?? "the cluster" }, "moving the store; commands wait meanwhile");
  }

  /** The store is closed only if the waiting servers have a leader, and room for all streams. */
  async #tryCluster({ plan, host, keys }: Situation, { to }: StoreMovePlan, signal: AbortSignal): Promise<void> {
    const others = stayingHosts(plan).filter(({ name }) => name !== host.name);
    for (const { name, endpoints } of [host, ...others]) {
      const greeting = await greetingOf(endpoints.nats, signal);
      if (greeting === undefined || (name !== host.name && greeting.cluster !== managedClusterName(to.generation)))
        throw new Error(
          `the NATS server of ${name} is not ready: start the services there, or run  baton nodes remove ${name}`,
        );
      if (!keepsCopiesEqual(greeting.version))
        throw new Error(
          `${name} runs nats-server ${greeting.version}, and several copies need ${replicationVersionMin}`,
        );
    }
    const access = { key: keys.store, identity: this.#options.identity };
    const bytes = await atServer({ ...access, host }, reservedBytes);
    await atServer({ ...access, host: others[0] ?? host }, async (connection) => {
      const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
      const what = `use the NATS servers of the new hosts, which must reach each other at TCP port ${ports.route}`;
      // An earlier trial may have left it.
      await streams.delete(trialStream).catch(() => undefined);
      const trial = { name: trialStream, storage: StorageType.File, max_bytes: bytes, num_replicas: clusterCopies - 1 };
      await translated(what, streams.add(trial));
      await translated(what, streams.delete(trialStream));
    });
  }

  async save(situation: Situation, move: StoreMovePlan, signal: AbortSignal): Promise<void> {
    const { saved, identity } = this.#options;
    const sources = storeHosts(situation.plan);
    const servers = sources.map(({ endpoints }) => endpoints.nats);
    const closed = await serversRefusing(identity.content.natsSeed ?? "", servers, identity, loginTimeoutMs);
    const open = sources.find(({ endpoints }) => !closed.includes(endpoints.nats));
    if (open !== undefined) throw new Error(`the coordinator of ${open.name} has not closed its NATS server`);
    await this.#atStore(situation, (connection) => saved.save(connection, move.to.generation, signal));
    await this.decide(situation, afterMove(situation.plan, move), signal);
  }

  /** Stores the next plan in the closed store. If another host was first, its plan holds. */
  async decide(situation: Situation, wanted: ControlPlan, signal: AbortSignal): Promise<void> {
    const decided = await this.#atStore(situation, (connection) => this.#store(connection, wanted, signal));
    await this.#options.plans.adoptPlan(decided);
  }

  async restore(situation: Situation, signal: AbortSignal): Promise<void> {
    const { plans, saved, server, audit, log } = this.#options;
    const { plan, host } = situation;
    const copies = isClustered(plan) ? clusterCopies : 1;
    log.info({ copies }, "restoring the store");
    await this.#atStore(situation, async (connection) => {
      await saved.restore(connection, { generation: plan.store.generation, replicas: copies }, signal);
      await saved.verify(connection);
      await this.#store(connection, plan, signal);
      const wait = {
        signal,
        timeoutMs: copiesTimeoutMs,
        intervalMs: copiesIntervalMs,
        what: "the copies of the streams",
      };
      await waitFor(async () => (await streamsLackingCopies(connection)).length === 0, wait);
      if (isClustered(plan)) await this.#untilCaughtUp(situation, wait);
      await saved.verify(connection);
    });
    await server.flush(signal);
    await saved.discard();
    await plans.adoptPlan(plan);
    const hosts = storeHosts(plan).map(({ name }) => name);
    audit("store-moved", { by: host.name, hosts: hosts.join(", ") });
    log.info({ hosts }, "moved the store");
  }

  /** A copy that is incomplete can't lead its stream, so the failure of one host could leave the stream without a leader. */
  async #untilCaughtUp({ plan, keys }: Situation, wait: WaitOptions): Promise<void> {
    for (const host of storeHosts(plan))
      await atServer({ host, key: keys.system, identity: this.#options.identity }, (connection) =>
        waitFor(async () => !(await isCatchingUp(connection)), wait),
      );
  }

  /** Returns the plan that has the number. */
  async #store(connection: NatsConnection, plan: ControlPlan, signal: AbortSignal): Promise<ControlPlan> {
    const { bucket: name, clock } = this.#options;
    const bucket = await NatsKvBucket.bind(connection, name, requestTimeoutMs);
    const value = Buffer.from(JSON.stringify(plan));
    const { kind } = await bucket.create(planKey(plan), value, clock.timeout(requestTimeoutMs, signal));
    if (kind === "created") return plan;
    const stored = await bucket.read(planKey(plan));
    if (stored === undefined) throw new BusError(`could not read ${planKey(plan)}`);
    return planSchema.parse(JSON.parse(Buffer.from(stored.value).toString()));
  }

  #atStore<T>({ plan, host, keys }: Situation, work: (connection: NatsConnection) => Promise<T>): Promise<T> {
    const holder = plan.hosts.find(({ name }) => name === plan.store.host) ?? host;
    return atServer({ host: holder, key: keys.store, identity: this.#options.identity }, work);
  }
}

/** The room that the streams may take. */
async function reservedBytes(connection: NatsConnection): Promise<number> {
  const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
  let bytes = 1;
  for await (const { config, state } of streams.list())
    if (config.name !== roomTrialStream)
      bytes += Math.max(withoutSpareRoom(config, state.bytes).max_bytes, state.bytes);
  return bytes;
}
