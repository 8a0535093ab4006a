/** Reports how this host answers the clients of the addresses that move here, or have moved here. */
import { isDeepStrictEqual } from "node:util";
import type { Port } from "../../core/flow/port.ts";
import { ClientJudge } from "../../core/node/client-notes.ts";
import type { ClientReport, ClientWatch } from "../../core/node/clients.ts";
import type { AgentAddress, AgentState, WatchOrder } from "../../core/node/state.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { watchedAddresses } from "../../host/dataplane/agent/client-rules.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { AgentPart, Tick } from "../agent-part.ts";
import type { KernelState } from "../kernel/kernel-state.ts";
import type { KernelNotes } from "./kernel-notes.ts";

export interface ClientWatcherParts {
  readonly kernel: Pick<KernelState, "watchClients">;
  readonly notes: Pick<KernelNotes, "read">;
  /** The ports at which this host has a listener for the address. */
  readonly listening: (address: AgentAddress) => readonly Port[];
  readonly clock: Pick<Clock, "monotonicMs">;
}

interface Known {
  readonly judge: ClientJudge;
  readonly isLasting: boolean;
  readonly readMs: number;
  readonly report: Omit<ClientReport, "servedAgoMs">;
}

/** The agent looks at each tick for this long after a new watch order. Later it looks as often as an idle agent does. */
const attentiveMs = 60_000;

/** Each watch has six sets. Of more watches, each look reads those that it has not read for the longest time. */
const readAtOnce = 32;

const keyOf = ({ address, generation }: ClientWatch): string => `${address} ${generation}`;

export class ClientWatcher implements AgentPart {
  readonly #parts: ClientWatcherParts;
  #known: ReadonlyMap<string, Known> = new Map();
  #lasting: readonly ClientWatch[] = [];
  /** Those lasting watches that the kernel has. */
  #written: readonly ClientWatch[] = [];
  #attentiveUntilMs = 0;

  constructor(parts: ClientWatcherParts) {
    this.#parts = parts;
  }

  /** A remap without a drain may end before the next tick. */
  sync(state: AgentState): void {
    try {
      this.#read(state);
    } catch (error) {
      // Another program has removed the rules. The next tick restores them.
      if (!(error instanceof KernelError)) throw error;
    }
  }

  watch({ clientWatches = [] }: WatchOrder): void {
    if (isDeepStrictEqual(clientWatches, this.#lasting)) return;
    this.#lasting = clientWatches;
    this.#attentiveUntilMs = clientWatches.length === 0 ? 0 : this.#parts.clock.monotonicMs() + attentiveMs;
  }

  /** May throw if another program has just removed the rules. */
  tick({ state }: Tick): boolean {
    const before = this.#summary();
    if (state === undefined) return false;
    this.#parts.kernel.watchClients(this.#lasting);
    this.#written = this.#lasting;
    this.#read(state);
    return !isDeepStrictEqual(before, this.#summary());
  }

  report(): Pick<NodeStatus, "clients"> {
    const nowMs = this.#parts.clock.monotonicMs();
    const clients = [...this.#known.values()].map(({ report, judge: { firstServedMs } }) => ({
      ...report,
      ...(firstServedMs !== undefined && { servedAgoMs: Math.max(0, Math.round(nowMs - firstServedMs)) }),
    }));
    return clients.length === 0 ? {} : { clients };
  }

  isBusy(): boolean {
    return this.#parts.clock.monotonicMs() < this.#attentiveUntilMs;
  }

  #summary(): unknown {
    return [...this.#known.values()].map(({ report, judge }) => [report, judge.firstServedMs]);
  }

  /**
   * The record of an ended remap may say that its clients failed. So the report of a lasting watch that has seen them served
   * stays without the rules, until the address moves again.
   */
  #recovered({ addresses }: AgentState): [string, Known][] {
    return [...this.#known].filter(
      ([, { isLasting, judge, report }]) =>
        isLasting &&
        judge.firstServedMs !== undefined &&
        report.refused.length + report.unanswered.length === 0 &&
        addresses.some(({ address, generation }) => address === report.address && generation === report.generation),
    );
  }

  #read(state: AgentState): void {
    const { notes, listening, clock } = this.#parts;
    const wanted = watchedAddresses(state, this.#written);
    const readMsOf = ({ watch }: { readonly watch: ClientWatch }): number =>
      this.#known.get(keyOf(watch))?.readMs ?? -1;
    const watched =
      wanted.length <= readAtOnce ? wanted : wanted.toSorted((a, b) => readMsOf(a) - readMsOf(b)).slice(0, readAtOnce);
    const all = watched.length === 0 ? [] : notes.read(watched.map(({ watch }) => watch));
    const known = new Map(this.#recovered(state));
    for (const { watch } of wanted) {
      const before = this.#known.get(keyOf(watch));
      if (before !== undefined) known.set(keyOf(watch), before);
    }
    for (const [index, { watch, address }] of watched.entries()) {
      const noted = all[index];
      if (noted === undefined) continue;
      const judge = this.#known.get(keyOf(watch))?.judge ?? new ClientJudge();
      const verdict = judge.judge(noted, listening(address), clock.monotonicMs());
      known.set(keyOf(watch), {
        judge,
        isLasting: this.#written.includes(watch),
        readMs: clock.monotonicMs(),
        report: { address: watch.address, generation: watch.generation, ...verdict },
      });
    }
    this.#known = known;
  }
}
