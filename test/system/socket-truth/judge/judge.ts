/** Compares what baton has said with the log of the sockets. Pure. */
import { type Key, keyText, type Log, type LoggedConnection, overlaps, type Traffic } from "../truth/log.ts";
import { Excuses } from "./excuses.ts";
import { closedFaults, directionOf, openedFaults } from "./fields.ts";
import {
  type Closed,
  clockTime,
  type Difference,
  type Listing,
  noticedMs,
  type Opened,
  type Reports,
} from "./reports.ts";

/** The events with one id of a connection. */
type Reported = readonly (Opened | Closed)[];

/** A handshake with a container has no socket to compare with, so it lasts as long as its tracking entry. */
const synEntryMs = 120_000;

/** Returns the differences that no gap excuses, and the gaps that have no reason. All connections must have ended. */
export function judge(log: Log, { events, listings }: Reports): Difference[] {
  const excuses = new Excuses(log, events);
  const placeOf = (key: Key, instance: string): string => `${keyText(key)} of ${instance}`;
  const logged = Map.groupBy(log.connections, ({ key, instance }) => placeOf(key, instance));
  const reported = Map.groupBy(
    events.filter((event) => event.event !== "gap"),
    (event) => placeOf(event, event.instance),
  );
  const ofEvents = [...new Set([...logged.keys(), ...reported.keys()])].flatMap((place) =>
    compare(place, logged.get(place) ?? [], reported.get(place) ?? [], excuses),
  );
  return [...excuses.wrongGaps, ...ofEvents, ...listingDifferences(log, listings, excuses)];
}

/** The connections with the same ends follow each other. */
function compare(place: string, logged: readonly LoggedConnection[], events: Reported, excuses: Excuses): Difference[] {
  const beganMs = ([first]: Reported): number => Date.parse(first?.at ?? "");
  const reported = [...Map.groupBy(events, ({ connection }) => connection).values()];
  reported.sort((one, other) => beganMs(one) - beganMs(other));
  const [fewest = [["count", "the events do not pair with the connections"] as const]] = [
    ...pairings(logged, reported, excuses),
  ].sort((one, other) => one.length - other.length);
  const about = `${place}\n    sockets: ${logged.map(connectionText).join("; ")}\n    events: ${events.map(eventText).join("; ")}`;
  return fewest.map(([kind, text]) => ({
    kind,
    ...(logged[0] && { life: logged[0].life }),
    text: `${text}: ${about}`,
  }));
}

/** Yields the faults of each way in which the reported connections can stand for the logged ones. */
function* pairings(
  logged: readonly LoggedConnection[],
  reported: readonly Reported[],
  excuses: Excuses,
): Generator<readonly (readonly [Difference["kind"], string])[]> {
  const [first] = logged;
  if (first === undefined) {
    if (reported.length === 0) yield [];
    return;
  }
  if (excuses.isInGap(first, first.opening) && excuses.isInGap(first, first.closing))
    yield* pairings(logged.slice(1), reported, excuses);
  const [opened, closed, ...more] = reported[0] ?? [];
  if (opened?.event !== "opened" || closed?.event !== "closed" || more.length > 0) return;
  // If one connection ends in a gap and the next begins in it, they may have one pair of events, which counts the bytes of both.
  for (const [index, last] of logged.entries()) {
    const merged = logged.slice(0, index + 1);
    const whole = { ...last, inward: totalOf(merged, "inward"), outward: totalOf(merged, "outward") };
    const faults = [...openedFaults(opened, first, excuses), ...closedFaults(closed, opened, whole, excuses)];
    for (const rest of pairings(logged.slice(index + 1), reported.slice(1), excuses)) yield [...faults, ...rest];
    const next = logged[index + 1];
    if (next === undefined || !excuses.isInGap(last, last.closing) || !excuses.isInGap(next, next.opening)) return;
  }
}

function totalOf(connections: readonly LoggedConnection[], way: "inward" | "outward"): Traffic {
  const sum = (field: keyof Traffic): number => connections.reduce((total, each) => total + each[way][field], 0);
  return { deliveredBytes: sum("deliveredBytes"), sentBytes: sum("sentBytes"), sentSegments: sum("sentSegments") };
}

/** Returns the first difference of each source and key. */
function listingDifferences(log: Log, listings: readonly Listing[], excuses: Excuses): Difference[] {
  const found = new Map<string, Difference>();
  const note = (listing: Listing, key: string, life: string | undefined, fault: string): void => {
    const text = `${listing.source} ${fault} at ${clockTime(listing.period[0])}: ${key}`;
    const id = `${listing.source} ${key}`;
    if (!found.has(id)) found.set(id, { kind: "listing", ...(life && { life }), text });
  };
  const logged = Map.groupBy(log.connections, ({ key }) => keyText(key));
  const attempts = Map.groupBy(log.attempts, ({ key }) => keyText(key));
  /** The time at which each source has first listed a connection. */
  const listedSince = new Map<string, Map<LoggedConnection, number>>();
  for (const listing of listings) {
    const { period, source } = listing;
    const since = listedSince.get(source) ?? new Map<LoggedConnection, number>();
    listedSince.set(source, since);
    const listed = new Set<LoggedConnection>();
    for (const flow of listing.flows) {
      const key = keyText(flow);
      const candidates = (logged.get(key) ?? []).filter(
        (each) =>
          each.instance === flow.owner && overlaps(period, [each.opening[0], excuses.noticedBy(each, each.closing[1])]),
      );
      const isAttempt = (attempts.get(key) ?? []).some((each) =>
        overlaps(period, [each.period[0], each.period[1] + noticedMs + (each.isTranslated ? synEntryMs : 0)]),
      );
      if (candidates.length === 0 && !(isAttempt && flow.isHalfOpen))
        note(listing, key, logged.get(key)?.[0]?.life, `lists a connection of ${flow.owner} that does not exist`);
      const [first] = candidates;
      if (first !== undefined && (flow.direction ?? directionOf(first)) !== directionOf(first))
        note(listing, key, first.life, `has the direction ${flow.direction}`);
      // With a full accept queue, the entry is established before the socket exists. Both states are true until then.
      for (const each of candidates) if (!flow.isHalfOpen || period[0] < each.opening[1]) listed.add(each);
      // With several candidates, the flow may still be an earlier connection.
      if (first && candidates.length === 1 && !flow.isHalfOpen && !since.has(first)) since.set(first, period[1]);
    }
    for (const each of log.connections) {
      if (listed.has(each) || period[1] >= each.closing[0]) continue;
      const dueMs = Math.min(since.get(each) ?? Number.POSITIVE_INFINITY, excuses.noticedBy(each, each.opening[1]));
      if (period[0] >= dueMs && !excuses.isInGap(each, period))
        note(listing, keyText(each.key), each.life, "lacks an open connection");
    }
  }
  return [...found.values()];
}

const connectionText = ({ opening, closing, end }: LoggedConnection): string =>
  `${clockTime(opening[0])} to ${clockTime(closing[1])} ${end}`;

const eventText = (event: Opened | Closed): string =>
  `${event.at.slice(11, 23)} ${event.event === "closed" ? `end ${event.end}` : event.found ? "found" : "opened"}`;
