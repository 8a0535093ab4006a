/** Says what a drain will do, and afterwards what it has not kept. */

import type { JsonObject } from "../../../src/core/api/json.ts";
import { quietClientMs } from "../../../src/core/api/udp-policy.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { finishSentences, limitSentences, moveSentence } from "../../../src/core/maintenance/drain-story.ts";
import { areMany, shortList as shortAddresses, subjectOf } from "../../../src/core/maintenance/many-addresses.ts";
import { thisHost } from "../../../src/floating/handover/client-facts.ts";
import { type Forecast, type PortCounts, totalOf } from "../../../src/floating/ports/forecast.ts";
import type { DrainOptions } from "./drain-options.ts";

/** Each outgoing connection has a port of its own, so there may be thousands. */
const portsMax = { text: 6, json: 64 } as const;
const quiet = `${quietClientMs / 1_000} s`;

export function previewLines(
  forecasts: readonly Forecast[],
  notifyScripts: readonly string[],
  options: DrainOptions,
): string[] {
  const scripts = notifyScripts.map(
    (script) =>
      `keepalived runs the notify script "${script}". If it stops or restarts a server, that server's connections break.`,
  );
  const lines = areMany(forecasts)
    ? summaryLines(forecasts)
    : forecasts.flatMap((forecast) => addressLines(forecast, [forecast.entry.address]));
  return [...lines, ...scripts, ...limitSentences(options)];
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

export function notKeptLines(counts: PortCounts): string[] {
  const total = totalOf(counts);
  if (total === 0) return [];
  return [`${counted(total, "connection")} not kept, at ports that are left out: ${portsText(counts)}.`];
}

/** Sums up the addresses that go the same way, and names those whose connections break. */
function summaryLines(forecasts: readonly Forecast[]): string[] {
  const addressesOf = (some: readonly Forecast[]): string[] => some.map(({ entry }) => entry.address);
  const ways = Map.groupBy(forecasts, ({ moves, entry }) => moves && entry.peers.join());
  return [...ways.values()].flatMap((own) => {
    const breaking = addressesOf(own.filter(({ broken }) => broken.size > 0));
    return [
      ...addressLines(own.reduce(together), addressesOf(own)),
      ...(breaking.length > 0 ? [`  The connections that break are those of ${shortAddresses(breaking)}.`] : []),
    ];
  });
}

function together(one: Forecast, other: Forecast): Forecast {
  const sum = (kind: "kept" | "broken"): PortCounts => {
    const counts = new Map(one[kind]);
    for (const [port, count] of other[kind]) counts.set(port, (counts.get(port) ?? 0) + count);
    return counts;
  };
  return {
    ...one,
    kept: sum("kept"),
    broken: sum("broken"),
    udpToLearn: [...new Set([...one.udpToLearn, ...other.udpToLearn])],
    udpLeftOut: [...new Set([...one.udpLeftOut, ...other.udpLeftOut])],
  };
}

function addressLines(
  { entry, moves, kept, broken, udpToLearn, udpLeftOut }: Forecast,
  addresses: readonly string[],
): string[] {
  const details = [
    broken.size > 0 && `The move breaks ${countsText(broken)}. baton is not set up to keep these ports.`,
    udpToLearn.length > 0 &&
      `A client of ${shortList(udpToLearn)} stays here if it gets an answer at least every ${quiet}. The move may wait that long to find it.`,
    udpLeftOut.length > 0 && `The clients of ${shortList(udpLeftOut)} change to the peer's server at once.`,
  ];
  const move = moves
    ? moveSentence(addresses, entry.peers.join(" or "))
    : `This host does not hold ${subjectOf(addresses)}.`;
  const title = [move, ...finishSentences(totalOf(kept), thisHost, portsText(kept))].join(" ");
  return [title, ...details.flatMap((text) => (text === false ? [] : `  ${text}`))];
}

function unknownOf({ udpToLearn, udpLeftOut }: Forecast): string[] {
  const texts: string[] = [];
  if (udpToLearn.length > 0)
    texts.push(
      `the flows at ${shortList(udpToLearn)}: baton keeps those in which the server answers at least every ${quiet}`,
    );
  if (udpLeftOut.length > 0) texts.push(`the flows at ${shortList(udpLeftOut)}: they change their server at once`);
  return texts;
}

function countsText(counts: PortCounts): string {
  return `${counted(totalOf(counts), "connection")}: ${portsText(counts)}`;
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
