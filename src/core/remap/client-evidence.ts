/** What a remap has done to real clients, by the reports of its two agents. */

import type { ClientEvidence } from "../api/maintenance.ts";
import type { AttemptCounts } from "../clients/attempts.ts";
import {
  type ClientOutcome,
  isFailing,
  isStillFailing,
  judgeClients,
  judgeWithoutBaseline,
  outcomeOf,
  type PortFinding,
  pendingMaxMs,
} from "../clients/judgement.ts";
import type { BaselineReport, ClientReport } from "../node/clients.ts";
import { reportAbout } from "../node/entries.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import type { Context } from "./transition.ts";
import type { World } from "./world.ts";

/** The last judgement needs a report of both agents. */
const waitMaxMs = pendingMaxMs + 2_000;

/** The remap belongs to a drain or a resume, whose success depends on the clients. */
export const isJudged = (record: RemapRecord): boolean => record.needsServersExcept !== undefined;

/**
 * The address moves by ARP or neighbour discovery, so no client should arrive at the source afterwards. Routes may take any time to
 * converge, and a private address may have other clients.
 */
export const isAnnounced = (record: RemapRecord): boolean => record.edge?.name === "lan" && record.relay === undefined;

/** Holds while the remap drains, and afterwards. */
export function clientEvidenceOf(state: RemapState, world: World): ClientEvidence {
  const { address, target, phase } = state.record;
  const reported = phase.kind === "draining" ? reportedOutcome(state, world) : undefined;
  return { address, target, ...(reported ?? recordedOutcome(state.record, world)) };
}

/**
 * The ports at which the target's clients are not served now, for the remap's report and the status. In a drain or a resume they
 * are those of its evidence, and later also those whose clients find no listener.
 */
export function unservedPorts(state: RemapState, world: World): Pick<PortFinding, "port" | "outcome">[] {
  const { record, live } = state;
  const { outcome, ports } = clientEvidenceOf(state, world);
  const compared = isFailing(outcome) ? ports.map((port) => ({ port, outcome })) : [];
  const counts = clientReportOf(record, world)?.counts;
  const isCompared = isJudged(record) && outcome !== "unknown";
  if (counts === undefined || (isCompared && record.phase.kind === "draining")) return compared;
  const judged = counts.ports.filter(({ hasListener }) => !isCompared || !hasListener);
  return [...compared, ...judgeWithoutBaseline({ ...counts, ports: judged }, live.clientPorts ?? [])];
}

/** The next write of the record stores the outcome. */
export function noteClientOutcome<S extends RemapState>(state: S, { view }: Context): S {
  const clientOutcome = reportedOutcome(state, view.world);
  if (clientOutcome === undefined || clientOutcome.outcome === "pending") return state;
  const isKnown = JSON.stringify(clientOutcome) === JSON.stringify(state.record.clientOutcome);
  return isKnown ? state : { ...state, record: { ...state.record, clientOutcome } };
}

/** Before the flip. The source's agent ends this wait after a few seconds. */
export function baselineWaits(record: RemapRecord, world: World): Wait[] {
  return isJudged(record) && baselineOf(record, world)?.isShort
    ? [{ node: record.source, what: "to count its new connections, for comparison", kind: "node" }]
    : [];
}

/** The source stays able to serve until its clients are judged. The limit also holds for an agent that has stopped reporting. */
export function clientWaits(state: RemapState, { view, now }: Context): Wait[] {
  const { record, live } = state;
  const mayWait = isJudged(record) && live.quiet !== undefined && now.monotonicMs - live.quiet.sinceMs < waitMaxMs;
  return mayWait && reportedOutcome(state, view.world)?.outcome === "pending"
    ? [{ node: record.target, what: "to serve its first clients", kind: "node" }]
    : [];
}

/** Undefined if the target's agent is not connected, does not watch yet, or is too old to do so. */
export function clientReportOf(record: RemapRecord, { agents }: World): ClientReport | undefined {
  const agent = agents.get(record.target);
  return agent?.connected === true ? reportAbout(agent.status.clients, record.address, record.generation) : undefined;
}

function baselineOf(record: RemapRecord, { agents }: World): BaselineReport | undefined {
  const agent = agents.get(record.source);
  return agent?.connected === true ? reportAbout(agent.status.baselines, record.address, record.generation) : undefined;
}

/** Undefined unless both agents count. Those of version 0.7.0 don't. */
function reportedOutcome({ record, live }: RemapState, world: World): ClientOutcome | undefined {
  const counts = clientReportOf(record, world)?.counts;
  const baseline = baselineOf(record, world);
  if (counts === undefined || baseline === undefined) return undefined;
  // The drain has its own wait for servers that bind the address late.
  const ports = counts.ports.filter(({ port }) => !live.binding?.ports.includes(port));
  const arrivals = isAnnounced(record) ? baseline.arrivals : [];
  return outcomeOf(judgeClients({ ...counts, ports }, { ...baseline, arrivals }), record.needsServersExcept);
}

function recordedOutcome(record: RemapRecord, world: World): ClientOutcome {
  const { clientOutcome: recorded, clients } = record;
  const counts = clientReportOf(record, world)?.counts;
  if (recorded !== undefined && counts !== undefined && hasRecovered(recorded, counts))
    return { outcome: "served", ports: [], counts: { answered: counts.answered, failed: counts.failed } };
  const hadNoServer = record.servedPorts === undefined && clients?.reached === false;
  return recorded ?? { outcome: hadNoServer ? "none" : "unknown", ports: [] };
}

/** A recorded failure stands until the target answers clients, and the failing ports have recovered. */
function hasRecovered({ outcome, ports }: ClientOutcome, counts: AttemptCounts): boolean {
  const fails = counts.ports.some((counted) => ports.includes(counted.port) && isStillFailing(counted));
  return isFailing(outcome) && counts.answered > 0 && !fails;
}
