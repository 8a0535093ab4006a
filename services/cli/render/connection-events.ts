/** Renders a connection event as one line. */
import type { ConnectionClosed, ConnectionEvent, ConnectionGap } from "../../../src/core/api/connection-events.ts";
import { formatDuration } from "../../../src/core/api/duration.ts";
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { type Line, type Paint, paint } from "./text.ts";

const eventPaint: Record<ConnectionEvent["event"], Paint> = { opened: "green", closed: "dim", gap: "yellow" };

export function eventLine(event: ConnectionEvent): Line {
  const head = [`${event.at}  `, paint(event.event.padEnd("opened".length), eventPaint[event.event])];
  if (event.event === "gap") return [...head, `  ${gapText(event)}`];
  const [peer, own] = [formatEndpoint(event.peer, event.peerPort), formatEndpoint(event.address, event.port)];
  const ends = { in: `${peer} -> ${own}`, out: `${own} -> ${peer}`, unknown: `${peer} -- ${own}` }[
    event.direction ?? "unknown"
  ];
  const details = event.event === "closed" ? endText(event) : event.found && "began earlier";
  return [...head, `  ${event.protocol}  ${ends}  ${event.instance}  ${details ?? ""}`];
}

function endText({ end, durationMs, bytesIn, bytesOut, remap }: ConnectionClosed): string {
  return [
    `${end === "unknown" ? "ended" : end} after ${formatDuration(durationMs)}`,
    ...(bytesIn === undefined || bytesOut === undefined ? [] : [`${bytesIn} bytes in, ${bytesOut} out`]),
    ...(remap === undefined ? [] : [`kept by remap ${remap}`]),
  ].join(", ");
}

function gapText({ count, address, instance, from, to, cause, translatedOnly }: ConnectionGap): string {
  const where = `${address === undefined ? "" : ` of ${address}`}${instance === undefined ? "" : ` at ${instance}`}`;
  const known = count === undefined ? "" : `, count ${count}`;
  return `events${translatedOnly ? " of translated connections" : ""}${where} may be missing from ${from} to ${to} (${cause}${known})`;
}
