/** Shows an evacuation's remaps: as one live view on a terminal, and otherwise as a line or a JSON object for each change. */

import type { PlannedMove } from "../../../src/core/api/evacuation.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import { endedTexts, endNote, phaseText, survivalText } from "../../../src/core/api/report.ts";
import { areMany, drainedTexts, namedMax, progressText } from "../../../src/core/maintenance/many-addresses.ts";
import { connectionsLeftText, progressLines, sumOfProgress } from "../render/evacuation.ts";
import { Screen } from "../screen.ts";
import type { Shell } from "../shell.ts";
import { warningPrinter } from "../watch.ts";
import type { Progress } from "./follow.ts";

interface ViewOptions {
  readonly source: string;
  readonly json?: boolean | undefined;
  /** Empty: this state gets no line. */
  lineOf(remap: Remap): string;
  /** Many addresses get one line of progress, and only the exceptions get their own. */
  readonly sumsUp?: true;
}

const redrawMs = 200;
/** The shortest time between two lines about one phase of a remap. */
const linePauseMs = 2_000;

export function phaseLine(remap: Remap): string {
  const why = remap.phase === "aborted" && remap.error ? `, ${remap.error.code}: ${remap.error.message}` : "";
  return `${remap.address} → ${remap.target}: ${phaseText(remap)}${why}${endNote(remap)}${survivalNote(remap)}`;
}

/** Empty unless the source has watched its connections. */
function survivalNote({ phase, flows, flowsUnknown }: Remap): string {
  if (phase !== "completed" || flowsUnknown || flows.ended === undefined) return "";
  return `. ${survivalText(flows.atSwitch, endedTexts(flows))}.`;
}

/** Leaves out the phases, and counts the connections. */
export function connectionsLine(remap: Remap): string {
  if (hasEnded(remap)) return phaseLine(remap);
  const left = connectionsLeftText(remap);
  return left && `${remap.address} → ${remap.target}: ${left} at ${remap.source}`;
}

function isException(progress: Progress): boolean {
  if (progress.kind !== "moving") return progress.kind === "refused";
  return progress.remap.phase === "aborted" || endNote(progress.remap) !== "";
}

/** The progress of many addresses, or their report when all have ended. */
function sumTexts(all: readonly Progress[]): string[] {
  const isOver = all.every((one) => (one.kind === "moving" ? hasEnded(one.remap) : one.kind !== "waiting"));
  const plain = all.flatMap((one) => (one.kind === "moving" && !isException(one) ? one.remap : []));
  if (!isOver || plain.length === 0) return [progressText(sumOfProgress(all))];
  return drainedTexts(
    plain.map(({ target, flows, flowsUnknown }) => ({
      ...flows,
      target,
      survived: flowsUnknown ? undefined : flows.atSwitch,
    })),
  );
}

export class ProgressView {
  readonly #shell: Shell;
  readonly #options: ViewOptions;
  readonly #isLive: boolean;
  readonly #warn: (warnings?: readonly string[]) => void;
  readonly #moves = new Map<PlannedMove, Progress>();
  /** The last line, by the id of its remap. */
  readonly #printed = new Map<string, { readonly line: string; readonly phase: string; readonly atMs: number }>();
  /** The first line of the live view. */
  #warning: string | undefined;
  #screen: Screen | undefined;
  /** The lines about many addresses that were printed last. */
  #sums = "";
  readonly #exceptions = new Set<string>();

  constructor(shell: Shell, options: ViewOptions) {
    this.#shell = shell;
    this.#options = options;
    this.#isLive = shell.terminal.live && !options.json;
    this.#warn = warningPrinter(shell);
  }

  get moves(): readonly Progress[] {
    return [...this.#moves.values()];
  }

  get failed(): number {
    return (
      this.count("refused") + this.moves.filter((one) => one.kind === "moving" && one.remap.phase === "aborted").length
    );
  }

  count(kind: Progress["kind"]): number {
    return this.moves.filter((one) => one.kind === kind).length;
  }

  /** Begins a watch. A further watch repeats no line of the one before. */
  open(): Disposable | undefined {
    this.#moves.clear();
    this.#warning = undefined;
    if (!this.#isLive) return this.#printSums();
    const screen = new Screen(this.#shell.terminal);
    this.#screen = screen;
    const draw = (): void => {
      const warnings = this.#warning === undefined ? [] : [[`Warning: ${this.#warning}.`]];
      screen.draw(
        this.#moves.size === 0 ? [] : [...warnings, ...progressLines(this.#options.source, this.moves, this.#sumsUp)],
      );
    };
    const timer = setInterval(draw, redrawMs);
    return {
      [Symbol.dispose]: () => {
        this.#screen = undefined;
        clearInterval(timer);
        draw();
        screen[Symbol.dispose]();
      },
    };
  }

  show(progress: Progress): void {
    this.#moves.set(progress.move, progress);
    if (this.#isLive) return;
    const { terminal } = this.#shell;
    const { json, source } = this.#options;
    const { address, target } = progress.move;
    if (this.#sumsUp && !this.#isNamed(progress)) return;
    if (progress.kind === "refused") {
      if (json) terminal.json({ address, target, refused: progress.message });
      else terminal.lines([[`${address} → ${target}: refused, ${progress.message}`]]);
    }
    const where = target === source ? "was at" : "had left";
    if (progress.kind === "gone" && !json) terminal.lines([[`${address}: ${where} ${source} already`]]);
    if (progress.kind === "moving") this.#print(progress.remap);
  }

  /** Removes the live view until its next frame, so that the caller can print lines that stay. */
  clear(): void {
    this.#screen?.draw([]);
  }

  warn(text: string): void {
    if (this.#isLive) this.#warning = text;
    else this.#warn([text]);
  }

  get #sumsUp(): boolean {
    return this.#options.sumsUp === true && !this.#options.json && areMany({ length: this.#moves.size });
  }

  /** Whether an address among many gets a line: it is one of the first exceptions. */
  #isNamed(progress: Progress): boolean {
    if (progress.kind === "moving") this.#warn(progress.remap.warnings);
    if (!isException(progress)) return false;
    const { address } = progress.move;
    const isFirst = !this.#exceptions.has(address);
    this.#exceptions.add(address);
    if (isFirst && this.#exceptions.size === namedMax + 1)
      this.#shell.terminal.lines([["More addresses have failed or lost connections: see  baton remaps"]]);
    return isFirst && this.#exceptions.size <= namedMax;
  }

  #printSums(): Disposable {
    const print = (lines: readonly string[]): void => {
      if (!this.#sumsUp || lines.join() === this.#sums) return;
      this.#sums = lines.join();
      this.#shell.terminal.lines(lines.map((line) => [line]));
    };
    const timer = this.#shell.clock.every(linePauseMs, () => print(sumTexts(this.moves)));
    return {
      [Symbol.dispose]: () => {
        timer[Symbol.dispose]();
        print(sumTexts(this.moves));
      },
    };
  }

  #print(remap: Remap): void {
    const { terminal, clock } = this.#shell;
    const { json, lineOf } = this.#options;
    if (!json) this.#warn(remap.warnings);
    const now = { line: lineOf(remap), phase: remap.phase, atMs: clock.monotonicMs() };
    const last = this.#printed.get(remap.id);
    const isNews = last?.phase !== now.phase || (last.line !== now.line && now.atMs - last.atMs >= linePauseMs);
    if (now.line === "" || !isNews) return;
    this.#printed.set(remap.id, now);
    if (json) terminal.json(remapToJson(remap));
    else terminal.lines([[now.line]]);
  }
}
