/** Shows an evacuation's remaps: as one live view on a terminal, and otherwise as a line or a JSON object for each change. */

import type { PlannedMove } from "../../../src/core/api/evacuation.ts";
import { hasEnded, type RemapGoal } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import { endedTexts, endNote, phaseText, survivalText } from "../../../src/core/api/report.ts";
import { connectionsLeftText, progressLines } from "../render/evacuation.ts";
import { Screen } from "../screen.ts";
import type { Shell } from "../shell.ts";
import { warningPrinter } from "../watch.ts";
import type { Progress } from "./follow.ts";

/** Shows the watches of an evacuation. */
export interface EvacuationView {
  /** The state of each remap in the last watch. */
  readonly moves: readonly Progress[];
  /** Begins a watch that lasts until the remaps have reached the goal. */
  open(goal: RemapGoal): Disposable | undefined;
  show(progress: Progress): void;
}

interface ViewOptions {
  readonly source: string;
  readonly json?: boolean | undefined;
  /** Empty: this state gets no line. */
  lineOf(remap: Remap): string;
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

/** Leaves out the phases, and counts the connections. A drain with --json prints a remap when this changes. */
export function connectionsLine(remap: Remap): string {
  if (hasEnded(remap)) return phaseLine(remap);
  const left = connectionsLeftText(remap);
  return left && `${remap.address} → ${remap.target}: ${left} at ${remap.source}`;
}

export class ProgressView implements EvacuationView {
  readonly #shell: Shell;
  readonly #options: ViewOptions;
  readonly #isLive: boolean;
  readonly #warn: (warnings?: readonly string[]) => void;
  readonly #moves = new Map<PlannedMove, Progress>();
  /** The last line, by the id of its remap. */
  readonly #printed = new Map<string, { readonly line: string; readonly phase: string; readonly atMs: number }>();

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
    if (!this.#isLive) return undefined;
    const screen = new Screen(this.#shell.terminal);
    const draw = (): void => screen.draw(this.#moves.size === 0 ? [] : progressLines(this.#options.source, this.moves));
    const timer = setInterval(draw, redrawMs);
    return {
      [Symbol.dispose]: () => {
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
    if (progress.kind === "refused") {
      if (json) terminal.json({ address, target, refused: progress.message });
      else terminal.lines([[`${address} → ${target}: refused, ${progress.message}`]]);
    }
    const where = target === source ? "was at" : "had left";
    if (progress.kind === "gone" && !json) terminal.lines([[`${address}: ${where} ${source} already`]]);
    if (progress.kind === "moving") this.#print(progress.remap);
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
