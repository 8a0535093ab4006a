/** Reports how this host answers the clients of the addresses that move here, and how it answered those of addresses that leave. */
import { isDeepStrictEqual } from "node:util";
import { AttemptCounter } from "../../core/clients/attempt-counter.ts";
import type { Attempt } from "../../core/clients/attempts.ts";
import { BaselineWatch } from "../../core/clients/baseline.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import type { BaselineReport, ClientWatch } from "../../core/node/clients.ts";
import { type AgentAddress, type AgentState, hasSwitched, type WatchOrder } from "../../core/node/state.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { type WatchedAddress, watchedAddresses } from "../../host/dataplane/agent/attempt-scopes.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { AgentPart, Tick } from "../agent-part.ts";
import type { KernelState } from "../kernel/kernel-state.ts";
import type { ClientKernel, ClientReading } from "./client-kernel.ts";

export interface ClientWatcherParts {
  readonly kernel: Pick<KernelState, "watchClients">;
  readonly notes: Pick<ClientKernel, "read">;
  /** The ports at which this host has a listener for the address. */
  readonly listening: (address: AgentAddress) => readonly Port[];
  readonly clock: Pick<Clock, "monotonicMs">;
}

/** An address that moves here. */
interface Arriving extends WatchedAddress {
  readonly counter: AttemptCounter;
  /** The watch outlasts its remap. */
  readonly isLasting: boolean;
  /** The leader has ended such a watch. Its counts stay, because the remap's record may say that its clients failed. */
  readonly hasEnded?: boolean;
}

/** An address that leaves. */
interface Leaving extends WatchedAddress {
  readonly baseline: BaselineWatch;
  /** When this host first got a state in which the address has moved away. */
  readonly movedMs: number | undefined;
  report: BaselineReport | undefined;
}

/** The agent looks at each tick for this long after a new watch order. Later it looks as often as an idle agent does. */
const attentiveMs = 60_000;

const keyOf = ({ address, generation }: ClientWatch): string => `${address} ${generation}`;

export class ClientWatcher implements AgentPart {
  readonly #parts: ClientWatcherParts;
  #arriving: ReadonlyMap<IpAddress, Arriving> = new Map();
  #leaving: ReadonlyMap<string, Leaving> = new Map();
  #lasting: readonly ClientWatch[] = [];
  /** Those lasting watches that the kernel has. */
  #written: readonly ClientWatch[] = [];
  #attentiveUntilMs = 0;

  constructor(parts: ClientWatcherParts) {
    this.#parts = parts;
  }

  /** A remap without a drain may end before the next tick. The long listings for a baseline would delay the switch, so they wait. */
  sync(state: AgentState): void {
    this.#follow(state);
    this.#count();
  }

  watch({ clientWatches = [] }: WatchOrder): void {
    if (isDeepStrictEqual(clientWatches, this.#lasting)) return;
    this.#lasting = clientWatches;
    this.#attentiveUntilMs = clientWatches.length === 0 ? 0 : this.#parts.clock.monotonicMs() + attentiveMs;
  }

  tick({ state }: Tick): boolean {
    if (state === undefined) return false;
    const before = this.#summary();
    this.#parts.kernel.watchClients(this.#lasting);
    this.#written = this.#lasting;
    this.#follow(state);
    const reading = this.#count();
    for (const leaving of this.#leaving.values()) this.#noteMove(leaving, reading);
    return !isDeepStrictEqual(before, this.#summary());
  }

  report(): Pick<NodeStatus, "clients" | "baselines"> {
    const nowMs = this.#parts.clock.monotonicMs();
    const clients = Array.from(this.#arriving.values(), ({ watch, counter: { counts, firstAnsweredMs } }) => ({
      ...{ address: watch.address, generation: watch.generation, reached: counts.reached, counts },
      ...(firstAnsweredMs !== undefined && { servedAgoMs: Math.max(0, Math.round(nowMs - firstAnsweredMs)) }),
    }));
    const baselines = [...this.#leaving.values()].flatMap(({ report }) => report ?? []);
    return { ...(clients.length > 0 && { clients }), ...(baselines.length > 0 && { baselines }) };
  }

  isBusy(): boolean {
    return this.#parts.clock.monotonicMs() < this.#attentiveUntilMs;
  }

  #summary(): unknown {
    const counts = Array.from(this.#arriving.values(), ({ counter }) => counter.counts);
    return [counts, Array.from(this.#leaving.values(), ({ report }) => report)];
  }

  /** Begins and ends the watches. That of an open remap wins over one that outlasts its remap. */
  #follow(state: AgentState): void {
    const nowMs = this.#parts.clock.monotonicMs();
    const held = new Map(state.addresses.map(({ address, generation }) => [address, generation]));
    const arriving = new Map<IpAddress, Arriving>();
    for (const [address, known] of this.#arriving)
      if (known.isLasting && held.get(address) === known.watch.generation)
        arriving.set(address, { ...known, hasEnded: true });
    for (const { watch, address } of watchedAddresses(state, [...this.#written, ...(state.clientWatches ?? [])])) {
      const known = this.#arriving.get(watch.address);
      const counter = known?.watch.generation === watch.generation ? known.counter : new AttemptCounter(nowMs);
      arriving.set(watch.address, { watch, address, counter, isLasting: this.#written.includes(watch) });
    }
    const leaving = watchedAddresses(state, state.baselineWatches ?? []).map(({ watch, address }): Leaving => {
      const known = this.#leaving.get(keyOf(watch));
      // An address that has just come has its counts already, so its way back waits for no baseline.
      const counted = arriving.get(watch.address);
      const counter = counted === undefined || counted.hasEnded ? new AttemptCounter(nowMs) : counted.counter;
      const movedMs = known?.movedMs ?? (hasSwitched(address.egress) ? nowMs : undefined);
      return {
        watch,
        address,
        baseline: known?.baseline ?? new BaselineWatch(counter),
        movedMs,
        report: known?.report,
      };
    });
    this.#arriving = arriving;
    this.#leaving = new Map(leaving.map((each) => [keyOf(each.watch), each]));
  }

  #count(): ClientReading {
    const { notes, listening, clock } = this.#parts;
    const leaving = [...this.#leaving.values()];
    const reading = notes.read(leaving.flatMap(({ watch }) => watch.ports));
    const counting = new Map<AttemptCounter, WatchedAddress>([
      ...[...this.#arriving.values()].filter(({ hasEnded }) => !hasEnded).map((each) => [each.counter, each] as const),
      ...leaving.filter(({ movedMs }) => movedMs === undefined).map((each) => [each.baseline.counter, each] as const),
    ]);
    const nowMs = clock.monotonicMs();
    for (const [counter, { watch, address }] of counting) {
      // The rules note failures at the ports of all addresses.
      const { waiting, rejected, ...others } = reading.notesOf(address);
      const isWatched = ({ port }: Attempt): boolean => watch.ports.includes(port);
      const notes = { ...others, waiting: waiting.filter(isWatched), rejected: rejected.filter(isWatched) };
      counter.note(notes, listening(address), nowMs);
    }
    for (const each of leaving) if (!each.baseline.hasMoved) this.#reportBaseline(each, new Map());
    return reading;
  }

  #noteMove(leaving: Leaving, reading: ClientReading): void {
    const { watch, address, baseline, movedMs } = leaving;
    if (movedMs === undefined) return;
    if (!baseline.hasMoved)
      baseline.noteMove(
        reading.pastOf(address).filter(({ port }) => watch.ports.includes(port)),
        movedMs,
      );
    this.#reportBaseline(
      leaving,
      new Map([...reading.arrivalsAt(address)].filter(([port]) => watch.ports.includes(port))),
    );
  }

  #reportBaseline(leaving: Leaving, arrivedAgoMs: ReadonlyMap<Port, number>): void {
    const { address, generation } = leaving.watch;
    leaving.report = { address, generation, ...leaving.baseline.report(arrivedAgoMs, this.#parts.clock.monotonicMs()) };
  }
}
