/** Judges a cluster: whether it is healthy, which failure it would not survive, and which versions run. Pure. */
import type { EventHistory } from "../api/status.ts";
import type { Facts } from "./facts.ts";
import { type Finding, findingsOf } from "./findings.ts";
import { isRunning, type Layout, layoutOf } from "./layout.ts";
import { type SingleFailure, singleFailuresOf } from "./single-failures.ts";
import { isStarting } from "./starting.ts";

export type Health = "healthy" | "degraded" | "failing";

export interface Part {
  readonly part: "coordinators" | "trackers" | "nats" | "gateways" | "agents";
  readonly running: number;
  readonly total: number;
  /** The names of those that run, by version; "unknown" for coordinators and trackers before 0.3.0. */
  readonly versions: Readonly<Record<string, readonly string[]>>;
}

export interface Judgement {
  readonly health: Health;
  /** The cluster is new, and is not healthy only because its services are still starting. */
  readonly starting?: true;
  /** Undefined if no leader has answered. Empty if its name is not known. */
  readonly leader: string | undefined;
  /** Without those about which nothing is known. */
  readonly parts: readonly Part[];
  readonly findings: readonly Finding[];
  readonly singleFailures: readonly SingleFailure[];
  /** Whether the facts suffice to say that there are no further single failures. */
  readonly isComplete: boolean;
  readonly history?: EventHistory | undefined;
}

export function judge(facts: Facts): Judgement {
  const layout = layoutOf(facts);
  const findings = findingsOf(facts, layout);
  const has = (severity: Finding["severity"]): boolean => findings.some((one) => one.severity === severity);
  const { nodes, control } = facts;
  return {
    health: has("failure") ? "failing" : has("warning") ? "degraded" : "healthy",
    ...(isStarting(facts, findings) && { starting: true }),
    leader: nodes && control.leader,
    parts: partsOf(facts, layout),
    findings,
    singleFailures: nodes === undefined ? [] : singleFailuresOf(facts, layout),
    isComplete: !has("failure") && control.streams.length > 0,
    history: control.history,
  };
}

function partsOf({ nodes }: Facts, { coordinators, trackers, natsServers }: Layout): readonly Part[] {
  const isConnected = ({ connected }: { readonly connected: boolean }): boolean => connected;
  const servers = natsServers.map(({ host, version }) => ({ name: host, version }));
  const control = [
    partOf("coordinators", coordinators, isRunning),
    partOf("trackers", trackers, isRunning),
    partOf("nats", servers, ({ version }) => version !== ""),
  ].filter(({ total }) => total > 0);
  if (nodes === undefined) return control;
  return [...control, partOf("gateways", nodes.gateways, isConnected), partOf("agents", nodes.instances, isConnected)];
}

function partOf<T extends { readonly name: string; readonly version: string }>(
  part: Part["part"],
  all: readonly T[],
  runs: (one: T) => boolean,
): Part {
  const running = all.filter(runs);
  const groups = [...Map.groupBy(running, ({ version }) => version || "unknown")].toSorted(
    (a, b) => b[1].length - a[1].length,
  );
  const versions = Object.fromEntries(groups.map(([version, group]) => [version, group.map(({ name }) => name)]));
  return { part, running: running.length, total: all.length, versions };
}
