/** What a remap has done to real clients, by the reports of its two agents. */

import type { ClientEvidence } from "../api/maintenance.ts";
import { type ClientOutcome, isFailing, judgeClients, outcomeOf } from "../clients/judgement.ts";
import { pendingMaxMs } from "../clients/source-visits.ts";
import type { VisitReport, VisitWatch } from "../node/clients.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { clientReportOf } from "./clients.ts";
import { stillHolds } from "./phase.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import type { Context } from "./transition.ts";
import type { World } from "./world.ts";

/** The remap belongs to a drain or a resume, whose success depends on the clients. */
const isJudged = (record: RemapRecord): boolean => record.needsServersExcept !== undefined;

/** Other remaps are watched only on a LAN, where nothing else confirms that the network has followed. A failover has no control. */
export function visitWatches(name: string, { pending, flipped }: AddressRemaps): VisitWatch[] {
  const record = (pending?.record.phase.kind === "arming" ? pending : flipped[0])?.record;
  if (record?.servedPorts === undefined || record.failover !== undefined || !stillHolds(record)) return [];
  const { address, generation, servedPorts: ports, source, target } = record;
  const isAnnounced = record.edge?.name === "lan" && record.relay === undefined;
  if (![source, target].includes(name) || !(isJudged(record) || isAnnounced)) return [];
  return [{ address, generation, ports, isSource: name === source, isAnnounced }];
}

/** Holds while the remap drains, and afterwards. */
export function clientEvidenceOf(state: RemapState, world: World): ClientEvidence {
  const { address, target, phase } = state.record;
  const reported = phase.kind === "draining" ? reportedOutcome(state, world) : undefined;
  return { address, target, ...(reported ?? recordedOutcome(state.record, world)) };
}

/** The next write of the record stores the outcome. */
export function noteClientOutcome<S extends RemapState>(state: S, { view }: Context): S {
  const clientOutcome = reportedOutcome(state, view.world);
  if (clientOutcome === undefined || clientOutcome.outcome === "pending") return state;
  const isKnown = JSON.stringify(clientOutcome) === JSON.stringify(state.record.clientOutcome);
  return isKnown ? state : { ...state, record: { ...state.record, clientOutcome } };
}

/** The source stays able to serve until its clients are judged. The limit also holds for an agent that has stopped reporting. */
export function clientWaits(state: RemapState, { view, now }: Context): Wait[] {
  const { record, live } = state;
  const mayWait = isJudged(record) && live.quiet !== undefined && now.monotonicMs - live.quiet.sinceMs < pendingMaxMs;
  return mayWait && reportedOutcome(state, view.world)?.outcome === "pending"
    ? [{ node: record.target, what: "to serve its first clients", kind: "node" }]
    : [];
}

/** Undefined unless both agents report. Those of version 0.6.0 don't. */
function reportedOutcome({ record, live }: RemapState, world: World): ClientOutcome | undefined {
  const source = visitReportOf(record.source, record, world)?.source;
  const target = visitReportOf(record.target, record, world)?.target;
  if (source === undefined || target === undefined) return undefined;
  // The drain has its own wait for servers that bind the address late.
  const failures = target.failures.filter(({ port }) => !live.binding?.ports.includes(port));
  const hasServed = target.hasServed || record.clients?.firstServedAtMs !== undefined;
  return outcomeOf(judgeClients(source, { ...target, hasServed, failures }), record.needsServersExcept);
}

function visitReportOf(name: string, { address, generation }: RemapRecord, { agents }: World): VisitReport | undefined {
  const agent = agents.get(name);
  const reports = agent?.connected === true ? agent.status.visits : undefined;
  return reports?.find((report) => report.address === address && report.generation === generation);
}

/** A failure stands until the target serves clients, and turns none away at the failing ports. */
function recordedOutcome(record: RemapRecord, world: World): ClientOutcome {
  const { clientOutcome: recorded, clients } = record;
  const { servedAgoMs, refused = [], unanswered = [] } = clientReportOf(record, world) ?? {};
  if (recorded !== undefined && isFailing(recorded.outcome)) {
    const fails =
      servedAgoMs === undefined || [...refused, ...unanswered].some((port) => recorded.ports.includes(port));
    return fails ? recorded : { outcome: "served", ports: [] };
  }
  const hadNoServer = record.servedPorts === undefined && clients?.reached === false;
  return recorded ?? { outcome: hadNoServer ? "none" : "unknown", ports: [] };
}
