/** Shows what the build of an image does, and gives it up when it stands still. */
import { createInterface } from "node:readline";
import { stripVTControlCharacters } from "node:util";
import type { Clock } from "../../runtime/clock.ts";

/** The interval at which the last line of a long step is printed. */
const reminderMs = 15_000;
/** A pull prints nothing until it ends. */
const silenceMaxMs = 600_000;
const charactersInError = 3_000;
const charactersInLine = 100;

export class BuildProgress implements Disposable {
  readonly #clock: Clock;
  readonly #tell: (text: string) => void;
  readonly #stalled = new AbortController();
  #reminders: Disposable | undefined;
  #output = "";
  /** The present step's last line of output, and its monotonic time. */
  #last = { line: "", atMs: 0 };

  constructor(clock: Clock, tell: (text: string) => void) {
    this.#clock = clock;
    this.#tell = tell;
  }

  /** Aborts when a step has been silent for too long. */
  get signal(): AbortSignal {
    return this.#stalled.signal;
  }

  begin(step: string): void {
    const startMs = this.#clock.monotonicMs();
    this.#last = { line: "", atMs: startMs };
    this.#tell(step);
    this.#reminders?.[Symbol.dispose]();
    this.#reminders = this.#clock.every(reminderMs, () => this.#remind(step, startMs));
  }

  /** Reads Docker's messages about a build. Throws its error, with the last output. */
  async follow(input: NodeJS.ReadableStream): Promise<void> {
    for await (const message of createInterface({ input })) {
      const { stream = "", error } = JSON.parse(message || "{}") as { stream?: string; error?: string };
      const text = stripVTControlCharacters(stream);
      this.#output = `${this.#output}${text}`.slice(-charactersInError);
      if (error !== undefined) throw new Error(`${error}\n${this.#output}`);
      const line = text.trim().split("\n").at(-1) ?? "";
      const [, number, count, command] = /^Step (\d+)\/(\d+) : (.*)/.exec(line) ?? [];
      if (command !== undefined) this.begin(shortened(`step ${number} of ${count}: ${command}`));
      else if (line !== "") this.#last = { line: shortened(line), atMs: this.#clock.monotonicMs() };
    }
  }

  [Symbol.dispose](): void {
    this.#reminders?.[Symbol.dispose]();
  }

  #remind(step: string, startMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const { line, atMs } = this.#last;
    if (nowMs - atMs < silenceMaxMs) {
      this.#tell(`this has run for ${Math.round((nowMs - startMs) / 1_000)} s${line && `: ${line}`}`);
      return;
    }
    const silence = `Docker has printed nothing for ${silenceMaxMs / 60_000} minutes at "${step}"`;
    this.#stalled.abort(new Error(`${silence}: check its network\n${this.#output}`));
  }
}

function shortened(text: string): string {
  const line = text.replace(/\s+/g, " ");
  return line.length <= charactersInLine ? line : `${line.slice(0, charactersInLine)}…`;
}
