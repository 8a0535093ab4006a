/** Shows a host's drain: as a live view on a terminal, and otherwise as a line or a JSON object for each change. */

import { timeText } from "../../../src/core/api/json.ts";
import { counted } from "../../../src/core/api/units.ts";
import { areMany, progressText, shortList } from "../../../src/core/maintenance/many-addresses.ts";
import type { Busy, Progress } from "../../../src/floating/drain/progress.ts";
import { busyRows } from "../render/drain.ts";
import { progressBar, timeLeftLine } from "../render/live.ts";
import { labelled } from "../render/remap.ts";
import type { Line } from "../render/text.ts";
import { Screen } from "../screen.ts";
import type { Shell } from "../shell.ts";
import type { DrainOptions } from "./drain-options.ts";
import type { FloatingOptions } from "./host-config.ts";

export interface DrainView extends Disposable {
  /** @param leftMs time until the deadline */
  show(progress: Progress, leftMs: number): void;
  clear(): void;
}

/** Pauses between lines, which may go to a journal or a slow console. */
const everyMs = { counts: 2_000, details: 10_000 } as const;

export function openDrainView(shell: Shell, options: DrainOptions & FloatingOptions): DrainView {
  if (shell.terminal.live && !options.json) return liveView(shell, options);
  return { show: options.json ? jsonPrinter(shell) : linePrinter(shell), clear: () => {}, [Symbol.dispose]: () => {} };
}

function liveView({ terminal, clock }: Shell, { onDeadline = "fail" }: DrainOptions): DrainView {
  const screen = new Screen(terminal);
  return {
    show(progress, leftMs) {
      const { most, remaining } = progress;
      screen.draw([
        ...busyTexts(progress).map((text) => [text]),
        ...progressBar({ atSwitch: most, remaining }),
        ...detailLines(progress, clock.nowMs()),
        ...(Number.isFinite(leftMs) ? timeLeftLine(leftMs, onDeadline) : []),
      ]);
    },
    clear: () => screen.draw([]),
    [Symbol.dispose]: () => screen[Symbol.dispose](),
  };
}

function linePrinter({ terminal, clock }: Shell): DrainView["show"] {
  const printer = (pauseMs: number): ((lines: readonly Line[]) => void) => {
    const isNew = changes();
    let dueMs = 0;
    return (lines) => {
      if (lines.length === 0 || clock.monotonicMs() < dueMs || !isNew(lines)) return;
      terminal.lines(lines);
      dueMs = clock.monotonicMs() + pauseMs;
    };
  };
  const printCounts = printer(everyMs.counts);
  const printDetails = printer(everyMs.details);
  return (progress) => {
    printCounts([[busyTexts(progress).join("; ")]]);
    printDetails(detailLines(progress, clock.nowMs()));
  };
}

function jsonPrinter({ terminal }: Shell): DrainView["show"] {
  const isNew = changes();
  return ({ busy, groups, estimate }) => {
    if (!isNew(busy)) return;
    terminal.json({
      free: false,
      busy,
      ports: groups.ports.map((group) => ({ ...group })),
      networks: groups.networks.map((group) => ({ ...group })),
      ...(estimate?.endsAtMs !== undefined && { endsAt: timeText(estimate.endsAtMs) }),
    });
  };
}

/** Returns a function that tells whether its argument differs from that of its previous call. */
function changes(): (value: unknown) => boolean {
  let last = "";
  return (value) => {
    const before = last;
    last = JSON.stringify(value);
    return last !== before;
  };
}

function detailLines({ groups, estimate }: Progress, nowMs: number): Line[] {
  return busyRows({ busy: groups, ...(estimate && { estimate }) }, nowMs).map((row) => labelled(...row));
}

/** Of many addresses, names only those that wait for more than their connections, or else the last few. */
function busyTexts({ busy, draining }: Progress): string[] {
  const held = busy.filter(({ holdsHere }) => holdsHere);
  const all = draining.size + held.length;
  if (!areMany({ length: all })) return busy.map(busyText);
  const connections = busy.reduce((sum, { tcp, udp }) => sum + tcp + udp, 0);
  const strays = busy.filter(({ stillAddressed }) => stillAddressed);
  const naming = (words: string, some: readonly Busy[]): string[] =>
    some.length === 0 ? [] : [`${words} ${shortList(some.map(({ address }) => address))}`];
  return [
    progressText({ all, moved: draining.size, drained: all - busy.length, connections }),
    ...(areMany(busy)
      ? [...naming("this host still holds", held), ...naming("a neighbour still sends to this host for", strays)]
      : busy.map(busyText)),
  ];
}

function busyText({ address, holdsHere, tcp, udp, stillAddressed }: Busy): string {
  const reasons = [
    ...(holdsHere ? ["this host still holds it"] : []),
    `${counted(tcp, "connection")} and ${counted(udp, "UDP flow")} here`,
    ...(stillAddressed ? ["a neighbour still sends to this host"] : []),
  ];
  return `${address}: ${reasons.join(", ")}`;
}
