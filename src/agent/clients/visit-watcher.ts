/** Reports this host's half of the evidence about a move's clients: as its source, or as its target. */
import { isDeepStrictEqual } from "node:util";
import { SourceVisits } from "../../core/clients/source-visits.ts";
import { TargetVisits } from "../../core/clients/target-visits.ts";
import type { NotedVisit, ServedVisit, Visit } from "../../core/clients/visits.ts";
import { familyOf } from "../../core/flow/address.ts";
import type { VisitReport, VisitWatch } from "../../core/node/clients.ts";
import { type AgentState, hasSwitched } from "../../core/node/state.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { type At, listServedVisits } from "../../host/connections/visits.ts";
import { type VisitedAddress, visitedAddresses } from "../../host/dataplane/agent/visit-scopes.ts";
import type { AgentPart, Tick } from "../agent-part.ts";
import type { ClientWatcherParts } from "./client-watcher.ts";
import type { KernelNotes } from "./kernel-notes.ts";

type Parts = Pick<ClientWatcherParts, "listening" | "clock"> & { readonly notes: Pick<KernelNotes, "visits"> };

interface Watched extends VisitedAddress {
  readonly visits: SourceVisits | TargetVisits;
  /** When this host first got a state in which the address has moved away. */
  readonly movedMs: number | undefined;
  report: VisitReport;
}

const keyOf = ({ address, generation }: VisitWatch): string => `${address} ${generation}`;

export class VisitWatcher implements AgentPart {
  readonly #parts: Parts;
  #watched: ReadonlyMap<string, Watched> = new Map();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Reads nothing from the kernel, so that it does not delay the switch. */
  sync(state: AgentState): void {
    const nowMs = this.#parts.clock.monotonicMs();
    this.#watched = new Map(
      visitedAddresses(state).map(({ watch, address }) => {
        const known = this.#watched.get(keyOf(watch));
        const visits = known?.visits ?? (watch.isSource ? new SourceVisits() : new TargetVisits(nowMs));
        const movedMs = known?.movedMs ?? (hasSwitched(address.egress) ? nowMs : undefined);
        const report = known?.report ?? this.#reportOf({ watch, address, visits }, []);
        return [keyOf(watch), { watch, address, visits, movedMs, report }];
      }),
    );
  }

  tick({ state }: Tick): boolean {
    if (state === undefined) return false;
    this.sync(state);
    const all = [...this.#watched.values()];
    const before = this.report();
    const families = new Set(all.map(({ address }) => familyOf(address.private)));
    const noted = [...families].flatMap((family) => this.#parts.notes.visits(family));
    let served: At<ServedVisit>[] | undefined;
    for (const watched of all) {
      const { watch, address, visits, movedMs } = watched;
      const isOwn = (visit: At<Visit>): boolean =>
        visit.address === address.private && watch.ports.includes(visit.port);
      if (visits instanceof SourceVisits && !visits.hasMoved && movedMs !== undefined) {
        served ??= listServedVisits(all.flatMap((each) => each.watch.ports));
        visits.noteMove(served.filter(isOwn), movedMs);
      }
      watched.report = this.#reportOf(watched, noted.filter(isOwn));
    }
    return !isDeepStrictEqual(before, this.report());
  }

  report(): Pick<NodeStatus, "visits"> {
    return this.#watched.size === 0 ? {} : { visits: Array.from(this.#watched.values(), ({ report }) => report) };
  }

  #reportOf(
    { watch, address, visits }: Omit<Watched, "report" | "movedMs">,
    noted: readonly NotedVisit[],
  ): VisitReport {
    const nowMs = this.#parts.clock.monotonicMs();
    const half =
      visits instanceof SourceVisits
        ? { source: visits.report(noted, watch.isAnnounced, nowMs) }
        : { target: visits.report(noted, noted.length === 0 ? [] : this.#parts.listening(address), nowMs) };
    return { address: watch.address, generation: watch.generation, ...half };
  }
}
