/**
 * Prints the demo's output. A terminal shows the current state in place; other output gets one line for each milestone.
 */
import type { WriteStream } from "node:tty";
import type { DemoState } from "./state.ts";
import { coloured, liveLines, type Paint, plain, progressLine, reportLines } from "./text.ts";

const controlSequence = "\u001b[";
const clearToEnd = `${controlSequence}J`;
const hideCursor = `${controlSequence}?25l`;
const showCursor = `${controlSequence}?25h`;

export class Screen implements Disposable {
  readonly #out: WriteStream;
  readonly #redraws: boolean;
  readonly #paint: Paint;
  #drawnLines = 0;
  #lastProgress = "";

  constructor(out: WriteStream) {
    this.#out = out;
    this.#redraws = out.isTTY === true;
    this.#paint = this.#redraws && !process.env["NO_COLOR"] ? coloured : plain;
  }

  say(line: string): void {
    this.#erase();
    this.#write(`${line}\n`);
  }

  title(line: string): void {
    this.say(this.#paint("bold", line));
  }

  /** Only milestones are printed if the output cannot be redrawn. */
  show(state: DemoState, milestone: boolean): void {
    if (this.#redraws) {
      this.#redraw(liveLines(state, this.#paint));
      return;
    }
    const line = progressLine(state);
    if (!milestone || line === this.#lastProgress) return;
    this.#lastProgress = line;
    this.#write(`${line}\n`);
  }

  report(state: DemoState, faults: readonly string[]): void {
    this.print((paint) => reportLines(state, faults, paint));
  }

  print(render: (paint: Paint) => readonly string[]): void {
    this.say(render(this.#paint).join("\n"));
  }

  [Symbol.dispose](): void {
    if (this.#redraws) this.#write(showCursor);
  }

  #redraw(lines: readonly string[]): void {
    const width = this.#out.columns || 120;
    this.#erase();
    this.#write(`${hideCursor}${lines.map((line) => clip(line, width)).join("\n")}\n`);
    this.#drawnLines = lines.length;
  }

  #erase(): void {
    if (this.#drawnLines > 0) this.#write(`${controlSequence}${this.#drawnLines}F${clearToEnd}`);
    this.#drawnLines = 0;
  }

  #write(text: string): void {
    this.#out.write(text);
  }
}

/**
 * Truncates a line to the terminal's width, because a wrapped line would break the redrawing. Colour codes do not
 * count.
 */
function clip(line: string, width: number): string {
  let room = width;
  const pieces = line.split(controlSequence).map((piece, index) => {
    const end = index === 0 ? 0 : piece.indexOf("m") + 1;
    const shown = piece.slice(end, end + Math.max(0, room));
    room -= shown.length;
    return piece.slice(0, end) + shown;
  });
  return pieces.join(controlSequence);
}
