/** The result of the benchmark of connection events, and its table. Pure. */
import { spread } from "../ratio.ts";
import type { Received } from "./subscriber.script.ts";

const programs = ["agent", "tracker", "NATS", "ulogd2", "conntrack"] as const;
const loggers = ["baton", "ulogd2", "conntrack"] as const;
type Program = (typeof programs)[number];

const titleOf = (name: string): string => (name === "conntrack" ? "conntrack (only opens)" : name);

export interface Round {
  readonly connections: number;
  readonly perSecond: number;
  /** Processor time for one connection. */
  readonly costNs: Readonly<Record<Program, number>>;
  /** The number of events. */
  readonly logged: Readonly<Record<(typeof loggers)[number], number>>;
  readonly gaps: Received["gaps"];
  readonly delayMs: Received["delayMs"];
}

export interface ConnectionsResult {
  readonly bench: "connections";
  /** The machine's load average in the minute before the run. */
  readonly loadBefore: number;
  readonly events: readonly Round[];
  readonly control: readonly Round[];
  /** With events, and clients that never pause. */
  readonly peak: Round;
}

export function byProgram(read: (program: Program) => number): Record<Program, number> {
  return Object.fromEntries(programs.map((program) => [program, read(program)])) as Record<Program, number>;
}

export function connectionsTable({ events, control, peak, loadBefore }: ConnectionsResult): string {
  const row = (title: string, cell: (rounds: readonly Round[]) => string): string[] => [
    title,
    ...[control, events, [peak]].map(cell),
  ];
  const medians = (title: string, digits: number, read: (round: Round) => number | undefined): string[] =>
    row(title, (rounds) =>
      formatSpread(
        rounds.flatMap((round) => read(round) ?? []),
        digits,
      ),
    );
  const sums = (title: string, read: (round: Round) => number): string[] =>
    row(title, (rounds) => String(rounds.reduce((sum, round) => sum + read(round), 0)));
  const rows = [
    ["median (range)", "control: no events", "with events", "at the highest rate"],
    medians("connections a second", 0, ({ perSecond }) => perSecond),
    ...programs.map((name) => medians(`${titleOf(name)}, µs a connection`, 1, ({ costNs }) => costNs[name] / 1_000)),
    medians("agent / ulogd2", 2, ({ costNs }) => costNs.agent / costNs.ulogd2),
    medians("delay to a subscriber, p50, ms", 0, ({ delayMs }) => delayMs?.p50),
    medians("delay to a subscriber, p99, ms", 0, ({ delayMs }) => delayMs?.p99),
    sums("opens and closes of the clients", ({ connections }) => 2 * connections),
    ...loggers.map((name) => sums(`events of ${titleOf(name)}`, ({ logged }) => logged[name])),
    row("gaps", (rounds) => [...new Set(rounds.flatMap(({ gaps }) => gaps))].join(", ") || "none"),
    ["load average before the run", loadBefore.toFixed(1)],
  ];
  return rows
    .map((cells) =>
      cells
        .map((cell, index) => cell.padEnd(index === 0 ? 42 : 26))
        .join("")
        .trimEnd(),
    )
    .join("\n");
}

function formatSpread(values: readonly number[], digits: number): string {
  if (values.length === 0) return "";
  const { median, min, max } = spread(values);
  return median.toFixed(digits) + (values.length === 1 ? "" : ` (${min.toFixed(digits)} to ${max.toFixed(digits)})`);
}
