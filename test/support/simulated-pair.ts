/**
 * Two hosts with one floating address in simulated time. The steps of drains and resumes and their files are the real ones.
 * keepalived, the agents and the clients are models. The model of the clients keeps its own record, against which tests check baton.
 */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClientEvidence } from "../../src/core/api/maintenance.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { thisHost } from "../../src/floating/handover/client-facts.ts";
import { Handover } from "../../src/floating/handover/handover.ts";
import { HoldFile } from "../../src/floating/handover/hold-file.ts";
import type { HandoverHost } from "../../src/floating/handover/host.ts";
import { HandoverFile } from "../../src/floating/handover/record.ts";
import type { HandoverSettings } from "../../src/floating/handover/settings.ts";
import type { Instance } from "../../src/floating/keepalived/instances.ts";
import type { Mover } from "../../src/floating/movers/mover.ts";
import { DrainRequestFile, type Service } from "../../src/floating/planned/drain-request.ts";
import type { Readiness } from "../../src/floating/planned/readiness.ts";
import type { PriorityHold } from "../../src/host/dataplane/floating/vrrp-rules.ts";
import { SimulatedClock } from "./simulated-clock.ts";

export const floating = "10.0.1.100" as IpAddress;
const web: Service = { address: floating, protocol: "tcp", port: 80 };
const tickMs = 100;
const advertisementMs = 1_000;
/** A backup takes over after this many advertisements that are missing or too low. */
const missedMax = 3;
const judgedMs = 400;

export interface PairSetup {
  /** keepalived returns the address to the host with the higher priority. */
  readonly preempts: boolean;
  /**
   * - `short`: they open a connection for each request.
   * - `pool`: they keep their connections, and open new ones only after those were closed.
   */
  readonly clients: "none" | "short" | "pool";
  /** Between two requests. */
  readonly pauseMs: number;
}

export class PairHost {
  readonly address: IpAddress;
  readonly priority: number;
  readonly stateDirectory: string;
  isOn = true;
  /** `firewall`: only clients notice. `server`: nothing listens. */
  fault: "firewall" | "server" | undefined;
  /** When its agent has started, or will. */
  agentSinceMs = Number.NEGATIVE_INFINITY;
  /** The three tables that rewrite keepalived's priorities. */
  givesWay = false;
  preferredUntilMs = 0;
  holds: readonly PriorityHold[] = [];
  /** When the pool's connections here were closed last, and how. Only since the address has left. */
  closed: { readonly endedAtMs: number; readonly cut: number } | undefined;

  constructor(address: string, priority: number, directory: string) {
    this.address = address as IpAddress;
    this.priority = priority;
    this.stateDirectory = join(directory, address);
    mkdirSync(this.stateDirectory);
  }

  get canServe(): boolean {
    return this.isOn && this.fault === undefined;
  }

  get isDrained(): boolean {
    return new HandoverFile(this).read()?.mover !== undefined;
  }
}

interface Move {
  readonly source: PairHost;
  readonly atMs: number;
  /** The source had served clients, so they are no strangers. */
  readonly hasControl: boolean;
  outcome: ClientEvidence["outcome"];
}

export class SimulatedPair implements Disposable {
  readonly clock = SimulatedClock.withoutEventLoop();
  readonly setup: PairSetup;
  readonly hosts: readonly [PairHost, PairHost];
  holder: PairHost;
  /** Where the pool has its connections. */
  poolAt: PairHost | undefined;
  /** The clients' own record. */
  lastServedBy: PairHost | undefined;
  failedRequests = 0;
  /** The backup's keepalived can't become the master. */
  isBackupStuck = false;
  readonly #directory = mkdtempSync(join(existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "baton-pair-"));
  #move: Move | undefined;
  #hasServed = false;
  #missed = 0;
  #requestDueMs = 0;

  constructor(setup: PairSetup) {
    this.setup = setup;
    this.hosts = [new PairHost("10.0.1.11", 101, this.#directory), new PairHost("10.0.1.12", 100, this.#directory)];
    this.holder = this.hosts[0];
    this.#request();
    this.clock.every(tickMs, () => this.#request());
    this.clock.every(advertisementMs, () => this.#elect());
  }

  /** The agents can compare the clients of the last move with those of the old host. */
  get canJudge(): boolean {
    const move = this.#move;
    return move?.hasControl === true && this.hosts.every(({ isOn, agentSinceMs }) => isOn && agentSinceMs < move.atMs);
  }

  otherThan(host: PairHost): PairHost {
    return this.hosts[host === this.hosts[0] ? 1 : 0];
  }

  /** The pool connects again at its next request. */
  closePool(host: PairHost, by: "hook" | "cut"): void {
    if (this.poolAt !== host) return;
    this.poolAt = undefined;
    host.closed = { endedAtMs: this.clock.nowMs(), cut: by === "cut" ? 1 : 0 };
  }

  switchOff(host: PairHost): void {
    if (this.poolAt === host) this.poolAt = undefined;
    Object.assign(host, { isOn: false, givesWay: false, holds: [], closed: undefined });
  }

  switchOn(host: PairHost): void {
    for (const path of readdirSync(host.stateDirectory).map((name) => join(host.stateDirectory, name)))
      writeFileSync(path, readFileSync(path, "utf8").replace('"boot":"', '"boot":"earlier'));
    host.isOn = true;
    if (!new HandoverFile(host).read()?.outlastsBoot) new HandoverFile(host).remove();
    this.restartAgent(host);
  }

  /** The agent writes the rules anew from the files, and forgets what it knew of the clients. */
  restartAgent(host: PairHost): void {
    host.agentSinceMs = this.clock.monotonicMs() + 1_000;
    host.givesWay = host.isDrained;
    host.holds = new HoldFile(host).read();
  }

  open(host: PairHost, signal: AbortSignal, more: Partial<HandoverSettings> = {}): Handover {
    const served = [{ address: floating, peers: [this.otherThan(host).address] }];
    const settings = { stateDirectory: host.stateDirectory, served, ...more };
    return new Handover(settings, { clock: this.clock, signal }, this.#hostOf(host, more.atShutdown === true));
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true });
  }

  #request(): void {
    const nowMs = this.clock.monotonicMs();
    if (this.setup.clients === "none" || nowMs < this.#requestDueMs) return;
    this.#requestDueMs = nowMs + this.setup.pauseMs;
    if (this.poolAt?.fault === "server") this.poolAt = undefined;
    if (this.poolAt !== undefined) return;
    const { holder } = this;
    if (holder.canServe) {
      this.lastServedBy = holder;
      this.#hasServed = true;
      if (this.setup.clients === "pool") this.poolAt = holder;
    } else this.failedRequests++;
    if (this.#move !== undefined)
      this.#move.outcome = holder.canServe ? "served" : this.#move.hasControl ? "unanswered" : "unproven";
  }

  /** One advertisement of the master, and the backup's reaction. */
  #elect(): void {
    const nowMs = this.clock.monotonicMs();
    const [master, backup] = [this.holder, this.otherThan(this.holder)];
    const isPreferred = (host: PairHost): boolean => host.preferredUntilMs > nowMs;
    const held = master.holds.some(({ priority }) => master.priority >= priority) ? 254 : master.priority;
    const sent = master.givesWay ? 0 : isPreferred(master) ? 255 : held;
    const heard = backup.givesWay ? 255 : isPreferred(backup) ? 0 : sent;
    const isMissed = !master.isOn || (this.setup.preempts && heard < backup.priority);
    this.#missed = isMissed ? this.#missed + 1 : 0;
    if (!backup.isOn || this.isBackupStuck || (heard > 0 && this.#missed < missedMax)) return;
    const hasControl = this.#hasServed || this.poolAt === master;
    this.#move = { source: master, atMs: nowMs, hasControl, outcome: "none" };
    this.holder = backup;
    this.#hasServed = false;
    this.#missed = 0;
    for (const host of this.hosts) host.closed = undefined;
  }

  #evidenceAt(host: PairHost): ClientEvidence[] {
    const move = this.#move;
    if (move === undefined || host.agentSinceMs >= move.atMs) return [];
    const peer = this.otherThan(host);
    const isEarly = this.clock.monotonicMs() - move.atMs < judgedMs;
    const outcome = !peer.isOn || peer.agentSinceMs >= move.atMs ? "unknown" : isEarly ? "pending" : move.outcome;
    const target = this.holder === host ? thisHost : this.holder.address;
    return [{ address: floating, target, outcome, ports: outcome === "unanswered" ? ["tcp/80"] : [] }];
  }

  #readinessAt(host: PairHost, services: readonly Service[]): Readiness {
    const peer = this.otherThan(host);
    const runs = ({ isOn, agentSinceMs }: PairHost): boolean => isOn && agentSinceMs < this.clock.monotonicMs();
    const answers = {
      ...{ address: floating, peer: peer.address, hasHeard: peer.isOn, isPrepared: runs(peer), isOlder: false },
      wantsToDrain: new DrainRequestFile(peer).read()?.phase === "leaving",
      goesFirst: peer.address < host.address,
      missing: peer.fault === "server" ? services.filter(({ port }) => port === web.port) : [],
      ...{ late: [], leftOut: [], unanswered: [] },
      ...(!peer.isOn && { trouble: { found: `no host answers at ${peer.address}`, next: "start it" } }),
    };
    return { isPrepared: runs(host), peers: [answers] };
  }

  #moverOf(host: PairHost): Mover {
    const id = { routerId: 7, advertised: [floating] };
    const { priority } = host;
    const instance: Instance = {
      ...{ ...id, name: "one", place: "", priority, healthyPriority: undefined, preempts: this.setup.preempts },
      ...{ intervalMs: advertisementMs, hasHmac: false, backupScripts: [] },
    };
    return {
      ...{ kind: "keepalived", fallsBack: true, remedy: "check keepalived" },
      ...{ obstacles: () => [], inspect: () => undefined, failure: () => undefined, overlapMs: () => 0 },
      ...{ instances: () => [instance], addresses: () => [floating], takeoverMs: () => 4 * advertisementMs },
      drain: async () => void Object.assign(host, { givesWay: true }),
      resume: async () => void Object.assign(host, { givesWay: false }),
      prefer: (_, limitMs) => {
        host.preferredUntilMs = this.clock.monotonicMs() + limitMs;
        const isOutranked = this.holder !== host && this.holder.priority > priority;
        return {
          outranked: () => (isOutranked && this.holder === host ? [{ ...id, priority }] : []),
          [Symbol.dispose]: () => void Object.assign(host, { preferredUntilMs: 0 }),
        };
      },
      hold: (holds) => void Object.assign(host, { holds }),
    };
  }

  #hostOf(host: PairHost, atShutdown: boolean): HandoverHost {
    const peer = this.otherThan(host);
    const stoppedPorts = (): string[] =>
      host.fault === "server" && new HandoverFile(host).read()?.servers?.length ? ["tcp/80"] : [];
    const passes = async (): Promise<undefined> => undefined;
    return {
      kernel: {
        holds: () => this.holder === host,
        ofPeer: (kind) => new Set(kind === "holding" && this.holder === peer && peer.isOn ? [floating] : []),
        ...{ bypassed: () => [], numbersOfPeer: () => [], addressesIn: () => new Set() },
      },
      mover: this.#moverOf(host),
      checks: { deferredTexts: [], atPeers: passes, atThisHost: passes, afterMove: passes },
      servers: {
        note: () => undefined,
        toRecord: async () => ({ servers: [web] }),
        stoppedPorts,
        unserved: async () =>
          stoppedPorts().length > 0 ? { ports: stoppedPorts(), found: "nothing listens at tcp/80" } : undefined,
      },
      clients: () => (atShutdown ? [] : this.#evidenceAt(host)),
      lacksBaseline: () => false,
      watchPorts: async () => [],
      services: (held) => (held.length > 0 && host.fault !== "server" ? [web] : []),
      withConnections: (services) => (this.poolAt === host ? services.filter(({ port }) => port === web.port) : []),
      readiness: ({ services }) => this.#readinessAt(host, services),
      quietClients: () => ({ ports: [], waitMs: 0 }),
      ...{ moverFault: passes, peersMoverFault: () => undefined, runsVrrp: () => true, floorsInForce: () => [] },
      removeVrrpRules: () => void Object.assign(host, { givesWay: false }),
      announce: passes,
      [Symbol.dispose]: () => undefined,
    };
  }
}
