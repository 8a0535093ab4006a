/** All parts of one run: real coordinators, and the models of store, network, nodes, trackers and provider. */

import type { TrackerQueries } from "../../../src/coordinator/dependencies.ts";
import type { ServiceSources } from "../../../src/coordinator/reach/leader-reach.ts";
import { decodeLease, decodeRemap, leaseKey, readEnvelope } from "../../../src/coordinator/store/stored.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import { type KvPath, MemoryKv } from "../../support/memory-kv.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { SimulatedCoordinator, type SimulatedCoordinatorOptions } from "../../support/simulated-coordinator.ts";
import type { Random } from "../random.ts";
import { bounds, drivenEdge, type Layout } from "./layout.ts";
import { Ledger } from "./ledger.ts";
import { Network } from "./network.ts";
import { SimulatedNode } from "./node.ts";
import { Provider } from "./provider.ts";
import { StoreServer } from "./store-server.ts";
import type { Surroundings, WorldEvent } from "./surroundings.ts";
import { Transcript } from "./transcript.ts";

const plainAgent = (world: World, name: string, number: number): SimulatedNode =>
  new SimulatedNode(world, name, "agent", number);

export class World implements Surroundings, Disposable {
  /** The true time. Each process has a clock of its own. */
  readonly clock = SimulatedClock.withoutEventLoop();
  readonly store = new MemoryKv(this.clock);
  /** On the host of the first coordinator. */
  readonly storeServer = new StoreServer(this.store, () => this.#closeConnections());
  readonly ledger = new Ledger();
  readonly transcript = new Transcript(this.clock);
  readonly provider = new Provider(this);
  readonly layout: Layout;
  readonly random: Random;
  readonly network: Network;
  readonly agents: SimulatedNode[];
  readonly gateways: readonly SimulatedNode[];
  readonly nodes: SimulatedNode[];
  /** The newest process of each coordinator. */
  readonly coordinators = new Map<string, SimulatedCoordinator>();
  /** All processes of coordinators that have ever run. */
  readonly processes: SimulatedCoordinator[] = [];
  /** Nodes that no coordinator admits. */
  readonly revoked = new Set<string>();
  readonly listeners = new Set<(event: WorldEvent) => void>();
  /** The trackers answer nothing before this time. */
  trackersBackMs = 0;
  /** Time until one host reaches a tracker again. */
  trackersAwayMs = (_host: string): number => 0;
  /** Absent: the leader keeps no table of broken paths. */
  services: ServiceSources | undefined;
  /** The store's revision after the set-up. A power cut loses only later writes. */
  setUpRevision = 0;
  /** By how much the wall clock of each coordinator's host is ahead. */
  readonly #clockErrorsMs = new Map<string, number>();

  constructor(layout: Layout, random: Random, agentOf = plainAgent) {
    this.layout = layout;
    this.random = random;
    this.network = new Network(this.clock, random, layout.messageMs);
    this.agents = layout.instances.map((name, index) => agentOf(this, name, 11 + index));
    this.gateways = layout.gateways.map((name, index) => new SimulatedNode(this, name, "gateway", 1 + index));
    this.nodes = [...this.agents, ...this.gateways];
    const write = this.store.write.bind(this.store);
    this.store.write = (key, value): void => {
      const isNew = !this.store.entries.has(key) && !this.store.journal.some((change) => change.key === key);
      write(key, value);
      if (value !== undefined) this.#noteWrite(key, value, isNew);
    };
  }

  /** The coordinators that believe that they lead. */
  get leaders(): readonly SimulatedCoordinator[] {
    return [...this.coordinators.values()].filter(({ leads }) => leads);
  }

  agentWith(own: IpAddress | undefined): SimulatedNode | undefined {
    return own && this.agents.find(({ ownAddresses }) => ownAddresses.includes(own));
  }

  agentNamed(name: string | undefined): SimulatedNode | undefined {
    return this.agents.find((agent) => agent.name === name);
  }

  tell(event: WorldEvent): void {
    this.transcript.note(event);
    for (const listener of this.listeners) listener(event);
  }

  /** A coordinator that starts later has the same wrong time. */
  stepClock(host: string, ms: number): void {
    this.#clockErrorsMs.set(host, (this.#clockErrorsMs.get(host) ?? 0) + ms);
    this.coordinators.get(host)?.clock.jump(ms);
  }

  /** Does nothing if the coordinator runs. */
  startCoordinator(name: string): void {
    if (this.coordinators.get(name)?.hasCrashed === false) return;
    const clock = this.clock.fork();
    clock.jump(this.#clockErrorsMs.get(name) ?? 0);
    const started = new SimulatedCoordinator({
      ...{ name, clock, store: this.store, tracker: this.#tracker(name, clock) },
      random: this.random.fork(this.processes.length),
      sealKey: this.layout.isSecure ? "secret" : undefined,
      storePath: () => this.storePath(name, clock),
      settings: {
        bounds: this.layout.bounds ?? bounds,
        revokedNodes: () => this.revoked,
        ...(this.services && { services: this.services }),
        drivers: new Map([[drivenEdge, this.provider.driver(name, clock)]]),
        ...this.equip(name, clock),
      },
    });
    this.coordinators.set(name, started);
    this.processes.push(started);
    if (name === this.layout.coordinators[0]) this.storeServer.watchFrom(clock);
  }

  /** What the coordinator reports about its own host. */
  troubleOf(name: string): string | undefined {
    return name === this.layout.coordinators[0] ? this.storeServer.trouble : undefined;
  }

  protected storePath(host: string, clock: Clock): KvPath {
    return this.network.storePath(host, clock);
  }

  /** Starts the further parts of a coordinator's process, and returns the settings that connect them. */
  protected equip(_name: string, _clock: Clock): SimulatedCoordinatorOptions["settings"] {
    return {};
  }

  #closeConnections(): void {
    for (const { clock, bucket, leaseBucket } of this.coordinators.values())
      for (const each of [bucket, leaseBucket]) clock.after(1, () => each.noteStop());
  }

  /** Node.js keeps a combined signal with listeners until it aborts, and with it the whole run. */
  [Symbol.dispose](): void {
    for (const process of this.processes) process.stop();
  }

  /** The trackers know every connection. They count when they are asked, and their answer takes time. */
  #tracker(host: string, clock: Clock): TrackerQueries {
    const later = async <T>(answer: T, signal: AbortSignal): Promise<T> => {
      const awayMs = Math.max(this.trackersAwayMs(host), this.trackersBackMs - this.clock.monotonicMs());
      await clock.sleep(awayMs + this.random.exponential(this.layout.trackerMs), signal);
      return answer;
    };
    return {
      barrier: (_positions, signal) => later(undefined, signal),
      count: (address, owner, signal) => later(this.agentNamed(owner)?.trackedFlowsOf(address), signal),
    };
  }

  #noteWrite(key: string, value: Uint8Array, isNew: boolean): void {
    if (isNew && key.startsWith("lease.")) this.tell({ kind: "lease", key, lease: decodeLease(key, value) });
    if (!key.startsWith("remap.")) return;
    const record = decodeRemap(key, value);
    const before = this.ledger.remaps.get(record.id);
    this.ledger.add(record);
    const term = BigInt(readEnvelope(key, value).writer.split(" ")[1] ?? 0);
    if (this.store.entries.has(leaseKey(term + 1n))) this.ledger.late.add(record.id);
    this.tell({ kind: "record", record, before });
  }
}
