/** Renders the state of the demo as text. */
import { styleText } from "node:util";
import type { RemapJson } from "./baton.ts";
import { paceConnections } from "./pace.ts";
import {
  connectionSets,
  countOfVisits,
  type DemoState,
  type EventCounts,
  type FamilyState,
  familyName,
  groups,
  newServer,
  oldServer,
  type SetSummary,
} from "./state.ts";

export type Paint = (style: "bold" | "dim" | "green" | "red" | "cyan", text: string) => string;

export const plain: Paint = (_style, text) => text;
export const coloured: Paint = (style, text) => styleText(style, text, { validateStream: false });

const phases = ["preparing", "arming", "switching", "draining", "finalizing", "completed"];

/** The live view, which is redrawn during the remap. */
export function liveLines(state: DemoState, paint: Paint): string[] {
  return [
    ...state.families.map((family) => `  ${familyName(family)}${phaseLine(family.remap?.phase, paint)}`),
    "",
    ...tableLines(state, "open", paint),
    "",
    ...state.families.map(drainLine),
  ];
}

/** One line, for output that cannot be redrawn. */
export function progressLine(state: DemoState): string {
  const kinds = state.families.flatMap((family) => family.kinds);
  const visits = state.families.flatMap((family) => family.visits);
  const now = state.families.map((family) => `${familyName(family)} ${(family.remap?.phase ?? "before").padEnd(10)}`);
  const old = sum(kinds.filter((kind) => kind.group === groups.old));
  const fresh = sum(kinds.filter((kind) => kind.group === groups.fresh));
  const parts = [
    `${seconds(state.elapsedMs).padStart(6)}  ${now.join(" ")}`,
    `old ${old.open} open at ${oldServer}, ${old.failed} broken`,
    ...(fresh.count === 0 ? [] : [`new ${fresh.open} open at ${newServer}`]),
    `short HTTP ${countOfVisits(visits, oldServer)} ${oldServer} / ${countOfVisits(visits, newServer)} ${newServer}`,
  ];
  return parts.join("  |  ");
}

export function reportLines(state: DemoState, faults: readonly string[], paint: Paint): string[] {
  const { families, card } = state;
  return [
    "",
    paint("bold", "What the client measured"),
    ...tableLines(state, "intact", paint),
    "",
    ...families.flatMap(({ remap }) => (remap === undefined ? [] : remapLines(remap, paint))),
    ...(card === undefined
      ? []
      : [`Received by the client  ${card.privateSource} packets with a private source address, ${card.resets} resets`]),
    "",
    ...(state.events === undefined ? [] : eventLines(state.events, paint)),
    ...verdictLines(faults, paint),
  ];
}

function eventLines({ tcp, udp, gaps }: EventCounts, paint: Paint): string[] {
  const line = (title: string, ...cells: readonly (string | number)[]): string =>
    `  ${title.padEnd(16)}${cells.map((cell) => String(cell).padStart(16)).join("")}`;
  return [
    paint("bold", `Events that a NATS subscriber has received, with ${gaps} gaps`),
    paint("dim", line("", "client's count", "opened events", "closed events")),
    `${line("TCP connections", tcp.client, tcp.opened, tcp.closed)}  ${paceConnections} of them measured the round trip`,
    `${line("UDP flows", udp.client, udp.opened, udp.closed)}${udp.closed < udp.opened ? "  the others close when they time out" : ""}`,
    "",
  ];
}

function verdictLines(faults: readonly string[], paint: Paint): string[] {
  if (faults.length > 0) return [paint("red", "FAILED"), ...faults.map((fault) => `  ${fault}`)];
  return [
    paint(
      "green",
      "PASSED: every connection that was open at the switch kept working until the client closed it, and lost no byte.",
    ),
  ];
}

function remapLines(remap: RemapJson, paint: Paint): string[] {
  const { flows, followed, channel } = remap;
  const when = phases.filter((phase) => remap.phaseAt[phase] !== undefined);
  const durations = when.slice(0, -1).map((phase, index) => {
    const ms = Date.parse(remap.phaseAt[when[index + 1] ?? ""] ?? "") - Date.parse(remap.phaseAt[phase] ?? "");
    return `${phase} ${duration(ms)}`;
  });
  return [
    paint("bold", `baton's report on remap ${remap.id}`),
    `  ${remap.address}  from ${remap.source} (${remap.sourcePrivate}) to ${remap.target} (${remap.targetPrivate})`,
    `  outcome   ${remap.outcome ?? remap.phase}`,
    ...(channel === undefined
      ? []
      : [`  channel   ${channel.kind}, tested with packets of ${channel.provenMtu} bytes`]),
    ...(remap.switchMs === undefined
      ? []
      : [`  switch    ${remap.switchMs} ms from the first request to a gateway to the source's last acknowledgement`]),
    `  phases    ${durations.join(", ")}`,
    `  flows     ${flows.atSwitch} at the switch, ${flows.closed} closed by client or server, ${flows.lost} lost, ${flows.cut} cut`,
    `  followed  ${followed.packets} packets, ${bytes(followed.bytes)}`,
    "",
  ];
}

function phaseLine(current: string | undefined, paint: Paint): string {
  const at = current === "completed" ? phases.length : phases.indexOf(current ?? "");
  const words = phases.map((phase, index) => {
    if (index < at) return paint("green", `✔ ${phase}`);
    return index === at ? paint("bold", `▶ ${phase}`) : paint("dim", `· ${phase}`);
  });
  return `  ${words.join("   ")}`;
}

function drainLine(state: FamilyState): string {
  const { remap } = state;
  if (remap === undefined) return "";
  const waiting = remap.waitingFor.map((entry) => `${entry.node}: ${entry.what}`).join("; ");
  const followed = `followed ${remap.followed.packets} packets, ${bytes(remap.followed.bytes)}`;
  const flows = remap.flowsUnknown
    ? "counting the old connections"
    : `${remap.flows.remaining} of ${remap.flows.atSwitch} old connections open`;
  return `  ${familyName(state)}  ${flows}, ${followed}${waiting === "" ? "" : `  waiting for ${waiting}`}`;
}

/** The connections that a table counts beside the broken ones. */
type Counted = "open" | "intact";

/** A row for each kind and group of connections, with the addresses side by side. */
function tableLines({ families }: DemoState, counted: Counted, paint: Paint): string[] {
  const rows = Object.values(groups).flatMap((group) =>
    connectionSets.flatMap((set) => {
      const kinds = families.map((family) =>
        family.kinds.find((kind) => kind.group === group && kind.kind === set.kind),
      );
      if (kinds.every((kind) => kind === undefined)) return [];
      const style = kinds.some((kind) => (kind?.states.failed ?? 0) > 0)
        ? "red"
        : group === groups.old
          ? "bold"
          : "cyan";
      const cells = kinds.map((kind) => (kind === undefined ? "" : kindCells(kind, counted)));
      return [paint(style, row(set.title, group, cells))];
    }),
  );
  const addresses = families.map((family) => `${familyName(family)} ${family.address}`);
  const heads = families.map(() => columns(["server", counted, "broken", "checked", "silence"]));
  return [
    paint("bold", row("", "", addresses)),
    paint("dim", row("connections", "opened", heads)),
    ...rows,
    row("short HTTP", "always", families.map(visitCell)),
  ];
}

function kindCells(kind: SetSummary, counted: Counted): string {
  const { open, closed, failed } = stateCounts(kind);
  return columns([
    Object.keys(kind.servers).join(" ").trim(),
    String(counted === "open" ? open : closed),
    String(failed),
    kind.bytes === undefined ? `${kind.messages} echoes` : bytes(kind.bytes),
    kind.longestSilenceMs === undefined ? "" : `${Math.round(kind.longestSilenceMs)} ms`,
  ]);
}

function visitCell({ visits }: FamilyState): string {
  const served = [oldServer, newServer].map((server) => `${countOfVisits(visits, server)} at ${server}`);
  return `${served.join(", ")}, ${visits.filter((visit) => visit.server === undefined).length} broken`;
}

function stateCounts(kind: SetSummary): { open: number; closed: number; failed: number } {
  const { open = 0, closing = 0, closed = 0, failed = 0 } = kind.states;
  return { open: open + closing, closed, failed };
}

function sum(kinds: readonly SetSummary[]): { open: number; failed: number; count: number } {
  const of = (pick: (kind: SetSummary) => number) => kinds.reduce((total, kind) => total + pick(kind), 0);
  return {
    open: of((kind) => stateCounts(kind).open),
    failed: of((kind) => stateCounts(kind).failed),
    count: of((kind) => kind.count),
  };
}

const columnWidths = [6, 7, 7, 12, 8];
const familyWidth = 43;

function row(title: string, opened: string, families: readonly string[]): string {
  return `  ${title.padEnd(27)}${opened.padEnd(8)}${families.map((cells) => cells.padEnd(familyWidth)).join("")}`.trimEnd();
}

/** Aligns the server's name to the left and the numbers to the right. */
function columns(cells: readonly string[]): string {
  return columnWidths
    .map((width, index) => (index === 0 ? cells[index]?.padEnd(width) : cells[index]?.padStart(width)))
    .join("");
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

function duration(ms: number): string {
  return ms < 1000 ? `${ms} ms` : seconds(ms);
}

function bytes(count: number): string {
  if (count < 1e6) return `${(count / 1e3).toFixed(1)} kB`;
  return count < 1e9 ? `${(count / 1e6).toFixed(1)} MB` : `${(count / 1e9).toFixed(2)} GB`;
}
