/** Finds out who holds the connections of a draining host when their number does not fall, in pairs and in clusters. */
import type { DrainSample, FlowGroup } from "../../core/api/drain.ts";
import { type Activity, type DrainStatus, heldPortsMax } from "../../core/api/drain.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { type Port, parsePort, partsOfPort } from "../../core/flow/port.ts";
import { activityOfEntry, SocketActivity } from "../../core/maintenance/activity.ts";
import { estimateEnd, withSample } from "../../core/remap/drain-estimate.ts";
import type { Clock } from "../../runtime/clock.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { entryTimeouts } from "../kernel/conntrack/conntrack.ts";
import { sendKeepAlives } from "./keep-alives.ts";
import { sampledMax, sampleEntries, sampleSockets } from "./kernel-samples.ts";
import { hasEnded } from "./open-connections.ts";
import { flowScopeOf, type ServedAddress } from "./served-address.ts";
import { programAt, type ServerEnd } from "./socket-programs.ts";

export interface DrainingAddress extends ServedAddress {
  /** Its connections and UDP flows at this host. */
  readonly remaining: number;
  /** The same by port. Only those of UDP are read. */
  readonly ports: readonly FlowGroup[];
  /** Whether the drain waits for connections at this TCP port. Default: at all. */
  readonly isKept?: (port: number) => boolean;
  /** False: the answer to a keep-alive packet might not come back, or might be reset. */
  readonly mayAsk: () => boolean;
}

type Held = Pick<DrainStatus, "held" | "isSample">;

interface Finding {
  readonly port: Port;
  readonly end: ServerEnd;
  readonly activity: Activity;
  readonly count: number;
}

const nothingHeld: Held = { held: [], isSample: false };
const intervalMs = 2_000;
/** Largest share of the time that the samples may take. */
const samplingShare = 0.02;
/** Only the addresses with the most connections are sampled. */
const addressesMax = 8;

export class HeldConnectionsWatch implements Disposable {
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  readonly #closed = new AbortController();
  readonly #cost = new WorkCost();
  /** The search for a program reads the files of all processes. */
  #programs: ReadonlyMap<Port, string> = new Map();
  #activities: ReadonlyMap<IpAddress, SocketActivity> = new Map();
  #samples: readonly DrainSample[] = [];
  #held = nothingHeld;
  #dueMs = 0;

  constructor(clock: Clock, onError: (error: unknown) => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  /** Call it regularly during one drain. Starts a sample if one is due, and returns the result of the last one. */
  look(addresses: readonly DrainingAddress[]): Held {
    const nowMs = this.#clock.monotonicMs();
    const remaining = addresses.reduce((sum, address) => sum + address.remaining, 0);
    const sample = { atMs: nowMs, remaining, newAtTarget: 0 };
    // The first counts of a drain may still be incomplete.
    const isFirst = this.#samples.every((earlier) => earlier.remaining === 0);
    this.#samples = isFirst ? [sample] : withSample(this.#samples, sample);
    const estimate = estimateEnd(this.#samples, nowMs);
    if (remaining === 0 || estimate === undefined || estimate.endsAtMs !== undefined) this.#held = nothingHeld;
    else if (nowMs >= this.#dueMs) void this.#renew(addresses.filter((address) => address.remaining > 0));
    return this.#held;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the drain has ended"));
  }

  async #renew(addresses: readonly DrainingAddress[]): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    this.#dueMs = Number.POSITIVE_INFINITY;
    const largest = addresses.toSorted((one, other) => other.remaining - one.remaining).slice(0, addressesMax);
    this.#activities = new Map(
      largest.map(({ address }) => [address, this.#activities.get(address) ?? new SocketActivity()]),
    );
    const questions: (() => Promise<void>)[] = [];
    let tookMs = 0;
    try {
      const findings: Finding[] = [];
      for (const address of largest) findings.push(...(await this.#sample(address, questions)));
      tookMs = this.#clock.monotonicMs() - startMs;
      const isPartial = largest.length < addresses.length || largest.some(({ remaining }) => remaining > sampledMax);
      this.#held = this.#summarize(findings, isPartial);
      for (const ask of questions) await ask();
    } catch (error) {
      if (!this.#closed.signal.aborted) this.#onError(error);
    }
    this.#dueMs = this.#clock.monotonicMs() + this.#cost.periodMs(tookMs, samplingShare, intervalMs);
  }

  /** Adds the keep-alive packets that are due to `questions`. */
  async #sample(address: DrainingAddress, questions: (() => Promise<void>)[]): Promise<Finding[]> {
    const { private: own, isKept = () => true, mayAsk } = address;
    const context = { clock: this.#clock, signal: this.#closed.signal };
    const from = [own, flowScopeOf(address), context.signal] as const;
    const sockets = (await sampleSockets(...from)).filter((socket) => !hasEnded(socket) && isKept(socket.localPort));
    const activity = this.#activities.get(address.address) ?? new SocketActivity();
    const { judged, toAsk } = activity.note(sockets, mayAsk(), this.#clock.monotonicMs());
    if (toAsk.length > 0) questions.push(() => sendKeepAlives(own, { sockets: toAsk, translated: [] }, context));
    const datagrams = address.ports.flatMap(({ name, flows: count }): Finding[] => {
      const port = parsePort(name);
      if (port === undefined || partsOfPort(port).protocol !== "udp") return [];
      return [{ port, count, activity: "busy", end: { via: "udp", address: own, port: partsOfPort(port).number } }];
    });
    const counted = datagrams.reduce((sum, { count }) => sum + count, sockets.length);
    const entries = counted < Math.min(address.remaining, sampledMax) ? await sampleEntries(...from) : [];
    const timeouts = entryTimeouts();
    return [
      ...judged.map(([socket, activity]): Finding => {
        return { port: `tcp/${socket.localPort}`, count: 1, activity, end: { via: "socket", socket } };
      }),
      ...entries.flatMap((entry): Finding[] => {
        const { original, reply } = entry.record;
        const [inbound, outbound] = entry.peer === "original" ? [original, reply] : [reply, original];
        const end = { via: "nat", address: outbound.source, port: outbound.sourcePort } as const;
        const port = inbound.destinationPort;
        return isKept(port) ? [{ port: `tcp/${port}`, count: 1, activity: activityOfEntry(entry, timeouts), end }] : [];
      }),
      ...datagrams,
    ];
  }

  #summarize(findings: readonly Finding[], isPartial: boolean): Held {
    const sumOf = (some: readonly Finding[], wanted?: Activity): number =>
      some.reduce((sum, { activity, count }) => sum + (activity === (wanted ?? activity) ? count : 0), 0);
    const groups = [...Map.groupBy(findings, ({ port }) => port)].sort(
      ([, one], [, other]) => sumOf(other) - sumOf(one),
    );
    const held = groups.slice(0, heldPortsMax).map(([port, own]) => ({
      port,
      program: this.#programs.get(port) ?? programAt(own.map(({ end }) => end)),
      busy: sumOf(own, "busy"),
      idle: sumOf(own, "idle"),
      vanished: sumOf(own, "vanished"),
    }));
    this.#programs = new Map(held.map(({ port, program }) => [port, program]));
    return { held, isSample: isPartial || groups.length > held.length };
  }
}
