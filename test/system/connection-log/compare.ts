/** Compares the log of a client with connection events, one to one. */
import type {
  ConnectionClosed,
  ConnectionEvent,
  ConnectionGap,
  ConnectionOpened,
} from "../../../src/core/api/connection-events.ts";
import type { Logged } from "./traffic.script.ts";

type Reported = readonly (ConnectionOpened | ConnectionClosed)[];

/** The agent converts the kernel's clock, and both round. */
const earlyMs = 20;
/** On kernels without timestamps, an event has the time at which the agent read it. */
const lateMs = 5_000;

const keyOf = (one: Logged | Reported[number] | undefined): string =>
  `${one?.peer} ${one?.peerPort} to ${one?.address} ${one?.port} at ${one?.instance}`;

/** `events`: in the order of the stream, without repeats. Returns the differences that lie in no gap. */
export function differences(log: readonly Logged[], events: readonly ConnectionEvent[]): string[] {
  const gaps = events.filter((event) => event.event === "gap");
  const others = events.filter((event) => event.event !== "gap");
  const connections = Map.groupBy(others, ({ connection }) => connection).values();
  const reported = Map.groupBy(connections, ([first]) => keyOf(first));
  const logged = Map.groupBy(log, keyOf);
  return [...new Set([...logged.keys(), ...reported.keys()])].flatMap((key) => {
    const difference = firstDifference(logged.get(key) ?? [], inOrder(reported.get(key) ?? []), gaps);
    return difference === undefined ? [] : [`${key}: ${difference}`];
  });
}

/** A restarted agent publishes late what its last run still owed. For the others, the stream's order is finer than the times. */
function inOrder(reported: readonly Reported[]): readonly Reported[] {
  let newestMs = 0;
  const placed = reported.map((events) => {
    const atMs = Date.parse(events[0]?.at ?? "");
    newestMs = Math.max(newestMs, atMs);
    return { events, placeMs: atMs < newestMs - earlyMs ? atMs : newestMs };
  });
  return placed.sort((one, other) => one.placeMs - other.placeMs).map(({ events }) => events);
}

function isInGap(logged: Logged, moment: "opening" | "closing", gaps: readonly ConnectionGap[]): boolean {
  const [fromMs, toMs] = logged[moment];
  return gaps
    .filter(({ instance, address }) => instance === logged.instance && address === logged.address)
    .some(({ from, to }) => Date.parse(from) <= toMs && fromMs <= Date.parse(to));
}

/** The connections of one pair of ports follow each other. Only one that began and ended in a gap may lack its events. */
function firstDifference(
  log: readonly Logged[],
  reported: readonly Reported[],
  gaps: readonly ConnectionGap[],
): string | undefined {
  // For each possible matching of the log so far, the number of reported connections that it uses.
  let counts = new Set([0]);
  const nextReported = (): string => JSON.stringify(reported[Math.max(...counts)]);
  for (const logged of log) {
    const mayLack = isInGap(logged, "opening", gaps) && isInGap(logged, "closing", gaps);
    const matched = [...counts].filter((count) => matches(logged, reported[count] ?? [], gaps));
    if (!mayLack && matched.length === 0)
      return `the client has ${JSON.stringify(logged)}, and the nearest events are ${JSON.stringify(near(logged, reported))}`;
    counts = new Set([...(mayLack ? counts : []), ...matched.map((count) => count + 1)]);
  }
  return counts.has(reported.length) ? undefined : `the client has no connection for ${nextReported()}`;
}

/** The last three connections that opened before the logged one, and the next three. */
function near({ opening }: Logged, reported: readonly Reported[]): readonly Reported[] {
  const before = reported.filter(([first]) => Date.parse(first?.at ?? "") < opening[0]).length;
  return reported.slice(Math.max(0, before - 3), before + 3);
}

function matches(logged: Logged, [opened, closed, ...more]: Reported, gaps: readonly ConnectionGap[]): boolean {
  if (opened?.event !== "opened" || closed?.event !== "closed" || more.length > 0) return false;
  const isOnTime = (at: string, moment: "opening" | "closing"): boolean => {
    const [fromMs, toMs] = logged[moment];
    return Date.parse(at) >= fromMs - earlyMs && (Date.parse(at) <= toMs + lateMs || isInGap(logged, moment, gaps));
  };
  return (
    keyOf(closed) === keyOf(logged) &&
    opened.direction === closed.direction &&
    (opened.found !== true || isInGap(logged, "opening", gaps)) &&
    isOnTime(opened.at, "opening") &&
    isOnTime(closed.at, "closing") &&
    Math.abs(Date.parse(closed.at) - Date.parse(opened.at) - closed.durationMs) <= earlyMs &&
    (closed.end === logged.end || (closed.end === "unknown" && isInGap(logged, "closing", gaps)))
  );
}
