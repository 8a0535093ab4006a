/**
 * The sentences of a drain and a resume, for pairs and clusters (SPEC V38). A drain tells its plan, who has taken the addresses over,
 * what it waits for, and what became of the old connections. notices.ts has the sentences about the new clients.
 */
import { formatDuration } from "../api/duration.ts";
import { endCountsOf } from "../api/end-counts.ts";
import type { deadlineActions } from "../api/maintenance.ts";
import { type Closed, endedTexts, survivalText } from "../api/report.ts";
import { counted, formatCount } from "../api/units.ts";
import { sumOf } from "../clients/attempts.ts";
import { areMany, firstExceptions, namedMax, shortList, subjectOf } from "./many-addresses.ts";

/** Most steps take less, and a wait for them is not worth a line. */
export const briefWaitMs = 1_500;

/** How the operator has limited a drain. Durations in milliseconds. */
export interface DrainLimits {
  readonly deadline?: number | undefined;
  readonly onDeadline?: (typeof deadlineActions)[number] | undefined;
  readonly closeIdle?: number | undefined;
}

/** An address, and the host that has it or gets it. */
export interface Placement {
  readonly address: string;
  readonly target: string;
}

export function moveSentence(addresses: readonly string[], target: string, isReturn = false): string {
  return `${subjectOf(addresses)} ${addresses.length === 1 ? "moves" : "move"}${isReturn ? " back" : ""} to ${target}.`;
}

/** Returns nothing without connections. `ports`: where they are, if that is known. */
export function finishSentences(connections: number, host: string, ports?: string): string[] {
  if (!(connections > 0)) return [];
  return [`${counted(connections, "open connection")} will finish at ${host}${ports ? `: ${ports}` : ""}.`];
}

const deadlineTexts = {
  cut: "resets the remaining connections",
  fail: "stops waiting, and resets nothing",
  wait: "warns, and goes on waiting",
  keep: "warns, and goes on waiting",
} as const;

export function limitSentences({ deadline, onDeadline = "fail", closeIdle }: DrainLimits): string[] {
  return [
    ...(closeIdle === undefined
      ? []
      : [`The drain resets connections that are idle for ${formatDuration(closeIdle)}.`]),
    ...(deadline === undefined ? [] : [`After ${formatDuration(deadline)} the drain ${deadlineTexts[onDeadline]}.`]),
  ];
}

/** Few addresses get a group each, and many get one for each host. */
function groupsOf(placements: readonly Placement[]): [target: string, addresses: string[]][] {
  if (!areMany(placements)) return placements.map(({ address, target }) => [target, [address]]);
  return Array.from(
    Map.groupBy(placements, ({ target }) => target),
    ([target, own]) => [target, own.map(({ address }) => address)],
  );
}

export function takeoverSentences(placements: readonly Placement[]): string[] {
  return groupsOf(placements).map(([target, addresses]) => `${target} has taken ${subjectOf(addresses)} over.`);
}

/** For the end of a resume. */
export function placeSentences(placements: readonly Placement[]): string[] {
  return groupsOf(placements).map(
    ([target, addresses]) => `${subjectOf(addresses)} ${addresses.length === 1 ? "is" : "are"} at ${target}.`,
  );
}

/** An address that a drain or a resume still waits for. */
export interface AddressWait {
  readonly address: string;
  /** Its old connections. A cluster counts its UDP flows here too. */
  readonly connections: number;
  readonly udpFlows?: number;
  /** What else it waits for, as in "vm-a to pass the check tcp:80". */
  readonly awaited?: string | undefined;
}

export interface DrainProgress {
  /** The number of addresses, and how many of them have moved, have drained too, or have failed. */
  readonly counts: Readonly<Record<"all" | "moved" | "drained" | "failed", number>>;
  readonly waits: readonly AddressWait[];
  /** A reason of the verdict that concerns no single address. */
  readonly because?: string | undefined;
}

export function waitSentences({ counts, waits, because }: DrainProgress): string[] {
  const awaiting = Map.groupBy(waits, ({ awaited }) => awaited);
  const others = [...awaiting].flatMap(([awaited, own]) =>
    awaited === undefined ? [] : `Waiting for ${awaited} (${shortList(own.map(({ address }) => address))}).`,
  );
  return [
    ...(areMany({ length: counts.all }) && waits.length > 0 ? [sumSentence({ counts, waits })] : []),
    ...(areMany(waits) ? [] : waits.flatMap(connectionSentences)),
    ...others.slice(0, namedMax),
    ...(because === undefined ? [] : [`Waiting, because ${because}.`]),
  ];
}

function sumSentence({ counts: { all, moved, drained, failed }, waits }: DrainProgress): string {
  const failures = failed > 0 ? `, ${formatCount(failed)} failed` : "";
  const left = sumOf(waits, ({ connections, udpFlows = 0 }) => connections + udpFlows);
  const rest = left > 0 ? ` Waiting for ${counted(left, "connection")} to end.` : "";
  return `${formatCount(moved)} of ${formatCount(all)} addresses moved, ${formatCount(drained)} drained${failures}.${rest}`;
}

function connectionSentences({ address, connections, udpFlows = 0 }: AddressWait): string[] {
  const parts = [
    ...(connections > 0 ? [counted(connections, "connection")] : []),
    ...(udpFlows > 0 ? [counted(udpFlows, "UDP flow")] : []),
  ];
  return parts.length === 0 ? [] : [`Waiting for ${parts.join(" and ")} of ${address} to end.`];
}

/** An address whose old connections have all ended. */
export interface DrainedAddress extends Closed {
  readonly address: string;
  /** Undefined: not known. */
  readonly target: string | undefined;
  readonly tookMs: number;
  /** The connections that the old host went on serving. Undefined: not known. */
  readonly survived: number | undefined;
  /** Those of them that baton has reset on the operator's order. */
  readonly cut: number;
  /** Those of them that ended with their host. */
  readonly lost?: number;
  /** Other connections, which were stuck. */
  readonly letGo?: number;
}

const isPlain = ({ cut, lost = 0, letGo = 0 }: DrainedAddress): boolean => cut + lost + letGo === 0;
const wentText = (target: string | undefined): string =>
  target === undefined ? "left this host" : `moved to ${target}`;

/** Of many addresses, names only the first that have lost connections. `command` lists the others. */
export function reportSentences(all: readonly DrainedAddress[], command: string): string[] {
  if (!areMany(all)) return all.map(addressReport);
  const sums = Array.from(
    Map.groupBy(all.filter(isPlain), ({ target }) => target),
    ([target, own]) => sumReport(target, own),
  );
  return [...sums, ...firstExceptions(all.filter((one) => !isPlain(one)).map(addressReport), command)];
}

function addressReport(drained: DrainedAddress): string {
  const { address, target, tookMs, survived, cut, lost = 0, letGo = 0 } = drained;
  if (survived === 0 && isPlain(drained)) return `${address} ${wentText(target)}, and no old connection is left.`;
  const endings = [
    ...endedTexts(drained),
    ...(cut > 0 ? [`${formatCount(cut)} cut`] : []),
    ...(lost > 0 ? [`${formatCount(lost)} lost`] : []),
  ];
  const givenUp = letGo > 0 ? ` baton gave up ${counted(letGo, "other connection")}.` : "";
  return `${address} ${wentText(target)} and drained in ${formatDuration(tookMs)}: ${survivalText(survived, endings)}.${givenUp}`;
}

function sumReport(target: string | undefined, own: readonly DrainedAddress[]): string {
  const sum = (count: (one: DrainedAddress) => number): number => sumOf(own, count);
  const survived = sum((one) => one.survived ?? Number.NaN);
  const start = `${formatCount(own.length)} ${own.length === 1 ? "address" : "addresses"} ${wentText(target)}`;
  if (survived === 0) return `${start}, and no old connection is left.`;
  const endings = endedTexts({
    closed: sum(({ closed }) => closed),
    interrupted: sum(({ interrupted = 0 }) => interrupted),
    ...(own.some(({ ended }) => ended) && { ended: endCountsOf((kind) => sum(({ ended }) => ended?.[kind] ?? 0)) }),
  });
  return `${start} and drained: ${survivalText(Number.isNaN(survived) ? undefined : survived, endings)}.`;
}
