/** Ranges of ports, in one protocol or in both. */
import { type Protocol, protocols } from "./flow.ts";
import { type Port, parsePort, partsOfPort } from "./port.ts";

/** "tcp/443" or "udp/5000-5100". Without a protocol it means TCP and UDP. */
export type PortRange = `${`${Protocol}/` | ""}${number}${`-${number}` | ""}`;

export const allPorts: PortRange = "1-65535";

export const portRangeForms = "a port from 1 to 65535 or a range, like 443, tcp/443 or udp/5000-5100";

/** Includes both ends. */
export interface Interval {
  readonly from: number;
  readonly to: number;
}

/** Accepts what {@link parsePort} accepts, also with a range and without the protocol. */
export function parsePortRange(text: string): PortRange | undefined {
  const [, before = "", first = "", last = first, after = ""] = /^(\D*)(\d+)(?:-(\d+))?(\D*)$/.exec(text.trim()) ?? [];
  const isBare = before + after === "";
  const [from, to] = [first, last]
    .map((number) => parsePort(isBare ? `tcp/${number}` : before + number + after))
    .map((port) => port && partsOfPort(port));
  if (from === undefined || to === undefined || from.number > to.number) return undefined;
  const numbers = formatInterval({ from: from.number, to: to.number });
  return isBare ? numbers : `${from.protocol}/${numbers}`;
}

const portWords = { all: allPorts, tcp: "tcp/1-65535", udp: "udp/1-65535" } as const;
export type PortWord = keyof typeof portWords;

export const portWordForms = `all, tcp, udp, or ${portRangeForms}`;

/** For an option: a range, or a word for all ports of one protocol or of both. */
export function parsePortWord(text: string): PortRange | undefined {
  const word = text.toLowerCase();
  return Object.hasOwn(portWords, word) ? portWords[word as PortWord] : parsePortRange(text);
}

export function portsIn(range: PortRange): readonly Port[] {
  return protocols.flatMap((protocol) =>
    intervalsOf([range], protocol).flatMap(({ from, to }) =>
      Array.from({ length: to - from + 1 }, (_, index): Port => `${protocol}/${from + index}`),
    ),
  );
}

export function formatInterval({ from, to }: Interval): `${number}` | `${number}-${number}` {
  return from === to ? `${from}` : `${from}-${to}`;
}

/** The ranges that apply to a protocol. */
export function intervalsOf(ranges: readonly PortRange[], protocol: Protocol): Interval[] {
  return ranges
    .map((range) => range.replace(`${protocol}/`, ""))
    .filter((numbers) => !numbers.includes("/"))
    .map((numbers) => {
      const [from = 0, to = from] = numbers.split("-").map(Number);
      return { from, to };
    });
}

export function includesPort(ranges: readonly PortRange[], protocol: Protocol, port: number): boolean {
  return intervalsOf(ranges, protocol).some(({ from, to }) => from <= port && port <= to);
}

export function portsOutside(ranges: readonly PortRange[], ports: readonly Port[]): Port[] {
  return ports.filter((port) => {
    const { protocol, number } = partsOfPort(port);
    return !includesPort(ranges, protocol, number);
  });
}

/** All other port numbers, in sorted intervals that don't touch each other. */
export function complementOf(intervals: readonly Interval[]): Interval[] {
  const gaps: Interval[] = [];
  let next = 0;
  for (const { from, to } of intervals.toSorted((left, right) => left.from - right.from)) {
    if (from > next) gaps.push({ from: next, to: from - 1 });
    next = Math.max(next, to + 1);
  }
  return next > 65_535 ? gaps : [...gaps, { from: next, to: 65_535 }];
}
