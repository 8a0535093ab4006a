/** Compares the fields of an event with the connection that it reports. Pure. */
import type { LoggedConnection, Period, Traffic } from "../truth/log.ts";
import type { Excuses } from "./excuses.ts";
import { type Closed, clockTime, type Difference, deliveryMs, type Opened } from "./reports.ts";

type Fault = readonly [kind: Difference["kind"], text: string];

/** The agent converts between clocks, and rounds. */
const roundingMs = 50;
const headerBytes = { ipv4: 40, ipv6: 60, optionsMax: 40 };
/** A kernel sends segments without the socket before the handshake ends, and after the connection has. */
const uncountedSegmentsMax = 20;

function* timeFaults(event: Opened | Closed, [fromMs]: Period, dueMs: number, readByMs: number): Generator<Fault> {
  const atMs = Date.parse(event.at);
  if (atMs < fromMs - roundingMs) yield ["time", `${event.event} is ${fromMs - atMs} ms early`];
  if (atMs > dueMs) yield ["time", `${event.event} has the time ${clockTime(atMs)}, after ${clockTime(dueMs)}`];
  else if (event.readMs > readByMs) yield ["time", `${event.event} has arrived only at ${clockTime(event.readMs)}`];
}

export const directionOf = ({ isOutgoing }: LoggedConnection): string => (isOutgoing ? "out" : "in");

function* directionFaults(event: Opened | Closed, connection: LoggedConnection, mayLack: boolean): Generator<Fault> {
  if (event.direction !== directionOf(connection) && !(mayLack && event.direction === undefined))
    yield ["direction", `the direction in ${event.event} is ${event.direction}, not ${directionOf(connection)}`];
}

const isStartUnseen = (connection: LoggedConnection, excuses: Excuses): boolean =>
  excuses.isInGap(connection, connection.opening) ||
  excuses.mayHaveLostEntry({ ...connection, closing: connection.opening });

export function* openedFaults(event: Opened, connection: LoggedConnection, excuses: Excuses): Generator<Fault> {
  const { opening } = connection;
  const isUnseen = isStartUnseen(connection, excuses);
  const mayBeFound = isUnseen || excuses.mayHaveHiddenHandshake(connection);
  if (event.found && !mayBeFound) yield ["time", "opened is marked as found, although baton could see the handshake"];
  const readByMs = excuses.noticedBy(connection, opening[1]);
  yield* timeFaults(event, opening, isUnseen ? readByMs : opening[1] + deliveryMs, readByMs);
  yield* directionFaults(event, connection, mayBeFound);
}

function* byteFaults(event: Closed, way: "In" | "Out", traffic: Traffic): Generator<Fault> {
  const [bytes, packets] = [event[`bytes${way}`], event[`packets${way}`]];
  if (bytes === undefined && packets === undefined) return;
  const { deliveredBytes, sentBytes, sentSegments } = traffic;
  const header = event.address.includes(":") ? headerBytes.ipv6 : headerBytes.ipv4;
  const isRight =
    bytes !== undefined &&
    packets !== undefined &&
    packets <= sentSegments + uncountedSegmentsMax &&
    bytes >= deliveredBytes + packets * header &&
    bytes <= sentBytes + packets * (header + headerBytes.optionsMax);
  if (!isRight) yield ["bytes", `bytes${way} is ${bytes} in ${packets} packets, for ${JSON.stringify(traffic)}`];
}

export function* closedFaults(
  event: Closed,
  opened: Opened,
  connection: LoggedConnection,
  excuses: Excuses,
): Generator<Fault> {
  const { opening, closing, end } = connection;
  // No packet shows that a socket has timed out.
  const isUnseen =
    end === "timed-out" ||
    connection.hasRepeatedFin === true ||
    excuses.mayHaveLostEntry(connection) ||
    excuses.isInGap(connection, closing);
  if (event.end !== end && !(isUnseen && event.end === "unknown")) yield ["end", `the end is ${event.end}, not ${end}`];
  const dueMs = isUnseen ? excuses.noticedBy(connection, closing[1]) : closing[1] + deliveryMs;
  yield* timeFaults(event, closing, dueMs, excuses.noticedBy(connection, closing[1]));
  const betweenMs = Date.parse(event.at) - Date.parse(opened.at);
  if (Math.abs((event.durationMs ?? betweenMs) - betweenMs) > roundingMs)
    yield ["time", `the duration is ${event.durationMs} ms, and the events are ${betweenMs} ms apart`];
  const hasMetGap = excuses.isInGap(connection, [opening[0], closing[1]]);
  yield* directionFaults(event, connection, opened.direction === undefined || hasMetGap);
  yield* byteFaults(event, "In", connection.inward);
  yield* byteFaults(event, "Out", connection.outward);
}
