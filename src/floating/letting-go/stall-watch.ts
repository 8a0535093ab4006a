/** Samples the connections of the addresses that drain at this host, and lets go of those that make no progress. */
import type { IpAddress } from "../../core/flow/address.ts";
import { floatingLimits, HungServers } from "../../core/flow/hung-servers.ts";
import type { TcpConnections } from "../../host/connections/open-connections.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { nextTurn } from "../../runtime/clock.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import type { Census } from "../census.ts";
import type { Roles } from "../roles.ts";
import { Containers } from "./containers.ts";
import { Cuts, type CutsParts } from "./cuts.ts";
import { namedInNotices } from "./lost-flows.ts";
import { LostReplies } from "./lost-replies.ts";
import { MoveTimes } from "./move-times.ts";
import { TcpSamples, type TcpSigns } from "./tcp-samples.ts";
import { UdpServers } from "./udp-servers.ts";

interface Parts extends CutsParts {
  readonly census: Census;
  readonly roles: Roles;
  readonly hungMs?: number | undefined;
  /** {@link StallWatch.doubtedReplies} has grown. */
  onDoubt(): void;
}

/** Every fifth tick. */
const intervalMs = 225;
/** The largest share of the time that sampling may take. */
const samplingShare = 0.35;
/** A longer time between two ticks is a pause of this process or of the machine. */
const pauseMs = 1_000;

const newJudges = ({ hungMs = floatingLimits.hungMs }: Parts) => ({
  tcp: new HungServers({ ...floatingLimits, hungMs }),
  udp: new HungServers({ ...floatingLimits, hungMs }),
  replies: new LostReplies(),
});

interface Drain {
  readonly tcp: TcpSamples;
  readonly udp: UdpServers;
  judges: ReturnType<typeof newJudges>;
  doubtedMs?: number;
}

export class StallWatch implements Disposable {
  readonly #parts: Parts;
  readonly #closed = new AbortController();
  readonly #cuts: Cuts;
  readonly #moves: MoveTimes;
  readonly #cost = new WorkCost();
  readonly #drains = new Map<IpAddress, Drain>();
  #containers = new Containers();
  #tickedMs = 0;
  #dueMs = 0;
  #fault: string | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#moves = new MoveTimes(parts.roles);
    this.#cuts = new Cuts(parts, this.#closed.signal);
  }

  /** Addresses whose direct replies don't seem to arrive. Each stays until its drain ends. */
  get doubtedReplies(): ReadonlySet<IpAddress> {
    return new Set([...this.#drains].flatMap(([address, { doubtedMs }]) => (doubtedMs === undefined ? [] : [address])));
  }

  /** Starts a round of samples if one is due. */
  tick(addresses: readonly FloatingAddress[]): void {
    const nowMs = this.#parts.clock.monotonicMs();
    const draining = addresses.filter(({ address }) => this.#parts.roles.left(address) > 0);
    for (const [address, drain] of this.#drains) {
      if (this.#parts.roles.left(address) === 0) this.#drains.delete(address);
      else if (nowMs - this.#tickedMs > pauseMs) drain.judges = newJudges(this.#parts);
    }
    this.#tickedMs = nowMs;
    this.#moves.note(addresses, nowMs);
    this.#cuts.forgetOld(nowMs);
    if (draining.length > 0 && nowMs >= this.#dueMs) void this.#round(draining, nowMs);
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  async #round(draining: readonly FloatingAddress[], beganMs: number): Promise<void> {
    this.#dueMs = Number.POSITIVE_INFINITY;
    if (draining.some(({ address }) => !this.#drains.has(address))) this.#containers = new Containers();
    const usedBefore = process.cpuUsage();
    try {
      for (const entry of draining) await this.#watch(entry);
      this.#fault = undefined;
    } catch (error) {
      if (!this.#closed.signal.aborted && String(error) !== this.#fault)
        this.#parts.log.error({ error }, "could not sample the progress of connections");
      this.#fault = String(error);
    }
    // On a busy machine a round mostly waits, which must not delay the next one.
    const { user, system } = process.cpuUsage(usedBefore);
    this.#dueMs = beganMs + this.#cost.periodMs((user + system) / 1_000, samplingShare, intervalMs);
  }

  async #watch(entry: FloatingAddress): Promise<void> {
    const [{ address }, { census, roles }] = [entry, this.#parts];
    const connections = roles.connections(address);
    if (connections === undefined) return;
    const drain = this.#drainOf(address);
    const { judges } = drain;
    this.#cuts.start(address, namedInNotices(census, address, connections), { cause: "holder-let-go" });
    const udp = await drain.udp.find(connections.udp, judges.udp);
    const sample = await drain.tcp.take(connections);
    await nextTurn(this.#parts.clock);
    this.#closed.signal.throwIfAborted();
    const nowMs = this.#parts.clock.monotonicMs();
    // The address may have come back, or a pause may have interrupted the sample.
    if (roles.left(address) === 0 || judges !== drain.judges || nowMs - this.#tickedMs > pauseMs) return;
    this.#cuts.start(address, { udp: udp.gone });
    for (const [port, flows] of Map.groupBy(udp.hung, (flow) => flow.port))
      this.#cuts.suspect(address, { udp: flows }, { cause: "server-hung", port });
    for (const [port, hung] of Map.groupBy(
      judges.tcp.judge(sample, nowMs, this.#moves.of(address)),
      (each) => each.port ?? 0,
    ))
      this.#cuts.suspect(address, connectionsOf(hung), { cause: "server-hung", port });
    if (!this.#isSteady(entry)) judges.replies = new LostReplies();
    const { isSuspect, lost } = judges.replies.judge(sample, nowMs, drain.doubtedMs);
    this.#cuts.suspect(address, connectionsOf(lost), { cause: "replies-lost" });
    if (!isSuspect || drain.doubtedMs !== undefined) return;
    drain.doubtedMs = nowMs;
    this.#parts.log.warn({ address }, "replies don't seem to reach the clients, so they now go through the holder");
    this.#parts.onDoubt();
    // Only retransmissions from now on take the new way. A further sample tells them from the earlier ones.
    drain.doubtedMs = this.#parts.clock.monotonicMs();
    await this.#watch(entry);
  }

  #drainOf(address: IpAddress): Drain {
    const from = [
      address,
      this.#containers,
      { sliceMs: 4, itemsPerLook: 32, clock: this.#parts.clock, signal: this.#closed.signal },
    ] as const;
    const drain = this.#drains.get(address) ?? {
      tcp: new TcpSamples(...from),
      udp: new UdpServers(...from),
      judges: newJudges(this.#parts),
    };
    this.#drains.set(address, drain);
    return drain;
  }

  /** Whether a peer holds the address and returns all reports. */
  #isSteady({ address, peers }: FloatingAddress): boolean {
    const { census } = this.#parts;
    const holders = peers.filter((peer) => census.ofPeer("holding", peer)?.has(address));
    return holders.length > 0 && !holders.some((peer) => census.ofPeer("lossy", peer)?.has(address));
  }
}

function connectionsOf(signs: readonly TcpSigns[]): TcpConnections {
  return {
    sockets: signs.flatMap(({ socket }) => socket ?? []),
    translated: signs.flatMap(({ record }) => record ?? []),
  };
}
