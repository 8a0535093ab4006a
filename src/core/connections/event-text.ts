/**
 * Writes connection events as JSON. It joins texts, which costs a fraction of JSON.stringify. Names, ids and addresses
 * have no character that JSON would escape.
 */
import type { ConnectionEnd, ConnectionGap, GapCause } from "../api/connection-events.ts";
import { timeText } from "../api/json.ts";
import type { IpAddress } from "../flow/address.ts";
import { type Connection, connectionId } from "./connection-id.ts";

export interface Traffic {
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly packetsIn: number;
  readonly packetsOut: number;
}

export interface Ending {
  readonly atMs: number;
  /** By a clock that does not step. Default: the difference of the two times. */
  readonly durationMs?: number;
  readonly end: ConnectionEnd;
  readonly remap?: string | undefined;
}

export interface Gap {
  readonly cause: GapCause;
  readonly fromMs: number;
  readonly toMs: number;
  readonly count?: number;
  readonly translatedOnly?: true;
}

/** What both events of a connection have in common. */
export interface Described extends Connection {
  readonly id: string;
  readonly fields: string;
}

export function describe(instance: string, connection: Connection, id = connectionId(instance, connection)): Described {
  const { key, openedAtMs } = connection;
  const direction = connection.direction === undefined ? "" : `,"direction":"${connection.direction}"`;
  const fields = `"connection":"${id}","instance":"${instance}","protocol":"${key.protocol}","address":"${key.address}","port":${key.port},"peer":"${key.peer}","peerPort":${key.peerPort}${direction}`;
  return { key, openedAtMs, id, fields };
}

export function openedText({ id, fields, openedAtMs }: Described, isFound = false): string {
  return `{"event":"opened","id":"${id}.o","at":"${cachedTimeText(openedAtMs)}",${fields}${isFound ? ',"found":true' : ""}}`;
}

export function closedText({ id, fields, openedAtMs }: Described, ending: Ending, traffic?: Traffic): string {
  const { durationMs = ending.atMs - openedAtMs } = ending;
  // No connection ends before its beginning, which may have got a later time for its id.
  const atMs = ending.atMs - Math.min(0, durationMs);
  const remap = ending.remap === undefined ? "" : `,"remap":${JSON.stringify(ending.remap)}`;
  const rest = traffic === undefined ? "}" : `,${JSON.stringify(traffic).slice(1)}`;
  return `{"event":"closed","id":"${id}.c","at":"${cachedTimeText(atMs)}",${fields},"durationMs":${Math.max(0, durationMs)},"end":"${ending.end}"${remap}${rest}`;
}

export function gapText(instance: string, address: IpAddress, gap: Gap): string {
  const { cause, fromMs, toMs, count, translatedOnly } = gap;
  const id = [instance, address, cause, fromMs, toMs, ...(translatedOnly ? ["translated"] : [])].join("/");
  const from = timeText(Math.min(fromMs, toMs));
  const to = timeText(toMs);
  return JSON.stringify({
    event: "gap",
    id,
    at: to,
    instance,
    address,
    from,
    to,
    cause,
    count,
    translatedOnly,
  } satisfies ConnectionGap);
}

export function batchText(events: readonly string[]): string {
  return `{"events":[${events.join(",")}]}`;
}

const fractions = Array.from({ length: 1_000 }, (_, ms) => `${String(ms).padStart(3, "0")}Z`);
let lastSecond = { second: Number.NaN, text: "" };

function cachedTimeText(ms: number): string {
  const second = Math.floor(ms / 1_000);
  if (second !== lastSecond.second) lastSecond = { second, text: timeText(ms).slice(0, -"000Z".length) };
  return lastSecond.text + fractions[Math.floor(ms - second * 1_000)];
}
