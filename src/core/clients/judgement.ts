/** Decides from the reports of both hosts what a move has done to real clients, in pairs and in clusters. */

import type { ClientEvidence } from "../api/maintenance.ts";
import { type Port, partsOfPort, sortedPorts } from "../flow/port.ts";
import { includesPort, type PortRange } from "../flow/port-range.ts";
import { keyOfVisit, type SourceReport, type TargetReport } from "./visits.ts";

export const failingOutcomes = ["at-source", "refused", "unanswered"] as const;
export type FailingOutcome = (typeof failingOutcomes)[number];
/** The first one that a port has decides. */
export const portOutcomes: readonly (FailingOutcome | "pending")[] = [...failingOutcomes, "pending"];
export const plainOutcomes = ["pending", "served", "unproven", "none", "unknown"] as const;

export interface Finding {
  readonly port: Port;
  readonly outcome: (typeof portOutcomes)[number];
}

export interface Judgement {
  readonly findings: readonly Finding[];
  /** The outcome if no finding counts. */
  readonly otherwise: (typeof plainOutcomes)[number];
}

export type ClientOutcome = Pick<ClientEvidence, "outcome" | "ports">;

export const isFailing = (outcome: ClientOutcome["outcome"]): outcome is FailingOutcome =>
  failingOutcomes.some((failing) => failing === outcome);

/** The judgement may still change, at any port. */
export const isPending = ({ findings, otherwise }: Judgement): boolean =>
  otherwise === "pending" || findings.some(({ outcome }) => outcome === "pending");

/** The source is the control: a failure counts only if the source has served that sender at that port. */
export function judgeClients(source: SourceReport | undefined, target: TargetReport | undefined): Judgement {
  if (source === undefined || target === undefined) return { findings: [], otherwise: "unknown" };
  const known = new Set(source.known.map(keyOfVisit));
  const all = [
    ...source.strays
      .filter(({ kind }) => kind !== "ceased" || !target.hasServed)
      .map(({ port, kind }): Finding => ({ port, outcome: kind === "recent" ? "pending" : "at-source" })),
    ...target.failures.flatMap((visit) =>
      known.has(keyOfVisit(visit)) ? { port: visit.port, outcome: visit.fate } : [],
    ),
  ].filter(({ outcome }) => outcome !== "pending" || source.stage !== "late");
  const findings = [...new Map(all.map((finding) => [`${finding.port} ${finding.outcome}`, finding])).values()];
  if (source.stage === "early") return { findings, otherwise: "pending" };
  if (target.hasServed) return { findings, otherwise: "served" };
  if (source.stage === "expecting") return { findings, otherwise: "pending" };
  return { findings, otherwise: target.wasAsked ? "unproven" : "none" };
}

export function outcomeOf({ findings, otherwise }: Judgement, ignored: readonly PortRange[] = []): ClientOutcome {
  const counting = findings.filter(({ port }) => {
    const { protocol, number } = partsOfPort(port);
    return !includesPort(ignored, protocol, number);
  });
  const outcome = portOutcomes.find((one) => counting.some((finding) => finding.outcome === one)) ?? otherwise;
  const failing = counting.filter((finding) => finding.outcome === outcome && isFailing(outcome));
  return { outcome, ports: sortedPorts(failing.map(({ port }) => port)) };
}
