/** Says what a drain will do, and afterwards what it has not kept. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import type { JsonObject } from "../../../src/core/api/json.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { type Forecast, type PortCounts, totalOf } from "../../../src/floating/ports/forecast.ts";
import type { Line } from "../render/text.ts";
import type { DrainOptions } from "./drain-options.ts";

/** Each outgoing connection has a port of its own, so there may be thousands. */
const portsMax = { text: 6, json: 64 } as const;

export function previewLines(forecasts: readonly Forecast[], options: DrainOptions): string[] {
  return [...forecasts.flatMap(addressLines), ...endLines(options)];
}

export function previewJson(forecasts: readonly Forecast[]): JsonObject[] {
  const countsJson = (counts: PortCounts): JsonObject => ({
    count: totalOf(counts),
    ports: Object.fromEntries(busiestFirst(counts).slice(0, portsMax.json)),
  });
  return forecasts.map((forecast) => ({
    address: forecast.entry.address,
    moves: forecast.moves,
    keeps: countsJson(forecast.kept),
    breaks: countsJson(forecast.broken),
    unknown: unknownOf(forecast),
  }));
}

export function notKeptLines(counts: PortCounts): Line[] {
  const total = totalOf(counts);
  if (total === 0) return [];
  return [[`${counted(total, "connection")} not kept, at ports that are left out: ${portsText(counts)}.`]];
}

function addressLines(forecast: Forecast): string[] {
  const { entry, moves, kept, broken } = forecast;
  const keeps = `  keeps    ${countsText(kept)}`;
  if (!moves) return [`This host does not hold ${entry.address}.`, ...(kept.size > 0 ? [keeps] : [])];
  return [
    `The drain hands ${entry.address} to ${entry.peers.join(" or ")}.`,
    keeps,
    `  breaks   ${countsText(broken)}`,
    ...unknownOf(forecast).map((text) => `  unknown  ${text}`),
  ];
}

function unknownOf({ moves, udpToLearn, udpLeftOut }: Forecast): string[] {
  const texts: string[] = [];
  if (udpToLearn.length > 0)
    texts.push(
      `the flows at ${shortList(udpToLearn)}: baton keeps those in which the server sends just before the move`,
    );
  if (udpLeftOut.length > 0) texts.push(`the flows at ${shortList(udpLeftOut)}: they change their server at once`);
  if (moves) texts.push("whether the peers serve all ports: the drain asks them before it moves the address");
  return texts;
}

function endLines({ deadline, onDeadline, closeIdle }: DrainOptions): string[] {
  const idle =
    closeIdle === undefined ? [] : [`The drain resets connections that are idle for ${formatDuration(closeIdle)}.`];
  if (deadline === undefined) return [...idle, "The drain has no deadline."];
  const action = onDeadline === "cut" ? "resets the remaining connections" : "stops waiting, and resets nothing";
  return [...idle, `After ${formatDuration(deadline)} the drain ${action}.`];
}

function countsText(counts: PortCounts): string {
  const total = counted(totalOf(counts), "connection");
  return counts.size === 0 ? total : `${total}: ${portsText(counts)}`;
}

function portsText(counts: PortCounts): string {
  return shortList(busiestFirst(counts).map(([port, count]) => `${port} (${formatCount(count)})`));
}

function busiestFirst(counts: PortCounts): [string, number][] {
  return [...counts].sort(([, left], [, right]) => right - left);
}

function shortList(ports: readonly string[]): string {
  const shown = ports.slice(0, portsMax.text).join(", ");
  return ports.length > portsMax.text ? `${shown} and ${counted(ports.length - portsMax.text, "other port")}` : shown;
}
