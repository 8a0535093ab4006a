/**
 * Prints what a drain or a resume tells, in a pair and in a cluster. A terminal and a pipe get the same sentences. Only the waits
 * differ: a terminal redraws them in place, and a pipe gets a line when they have changed.
 */
import { briefWaitMs, type DrainProgress, waitSentences } from "../../../src/core/maintenance/drain-story.ts";
import { type Line, wrap } from "../render/text.ts";
import { Screen } from "../screen.ts";
import type { Shell } from "../shell.ts";

/** What accompanies the sentences of a wait. */
export interface WaitFigures {
  /** The connections by port and by network, and when they may end. */
  readonly details?: readonly Line[];
  /** Lines that change all the time, so only a terminal gets them. */
  readonly live?: readonly Line[];
}

/** Pauses between the lines of a pipe, which may lead to a journal or a slow console. */
const pauseMs = { sentences: 2_000, firstDetails: 5_000, details: 10_000 } as const;

/** Disposing it during a wait leaves what the command was waiting for: on the screen, or as the last lines of a pipe. */
export class Story implements Disposable {
  readonly #shell: Pick<Shell, "terminal" | "clock">;
  readonly #isJson: boolean;
  #screen: Screen | undefined;
  /** When each present reason to wait began. Like the other times, monotonic milliseconds. */
  #reasons: ReadonlyMap<string, number> = new Map();
  #sentences = { printed: [] as readonly string[], dueMs: 0 };
  #details: { readonly printed: string; readonly dueMs: number } | undefined;
  /** The present wait of a pipe. */
  #last: { readonly sentences: readonly string[]; readonly details: readonly Line[] } | undefined;

  constructor(shell: Pick<Shell, "terminal" | "clock">, { json }: { readonly json?: boolean | undefined }) {
    this.#shell = shell;
    this.#isJson = json === true;
  }

  /** Prints sentences that stay. With --json, standard output has only JSON. */
  say(sentences: readonly string[]): void {
    if (sentences.length === 0) return;
    if (this.#isJson) for (const sentence of sentences) this.note(sentence);
    else this.#terminal().lines(sentences.map((sentence) => [sentence]));
  }

  /** Writes to standard error. */
  note(text: string): void {
    this.#terminal().note(text);
  }

  /** Call it several times a second while the command waits. */
  wait(progress: DrainProgress, { details = [], live = [] }: WaitFigures = {}): void {
    if (this.#isJson) return;
    const { terminal, clock } = this.#shell;
    const sentences = waitSentences(this.#withoutBriefReasons(progress));
    if (terminal.live) {
      const rows = sentences.flatMap((sentence) => wrap(sentence, terminal.style().width));
      this.#screen ??= new Screen(terminal);
      this.#screen.draw([...rows.map((row) => [row]), ...details, ...live]);
    } else {
      this.#last = { sentences, details };
      this.#printWait(clock.monotonicMs());
    }
  }

  /** Like {@link wait}, when no address has a connection left. */
  waitBecause(because: string): void {
    this.wait({ counts: { all: 0, moved: 0, drained: 0, failed: 0 }, waits: [], because });
  }

  /** Removes the wait from the screen. */
  endWait(): void {
    this.#screen?.draw([]);
    this.#last = undefined;
    this[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    this.#screen?.[Symbol.dispose]();
    this.#screen = undefined;
    this.#printWait(Number.POSITIVE_INFINITY);
    this.#last = undefined;
  }

  /** For lines that stay. */
  #terminal(): Shell["terminal"] {
    this.endWait();
    return this.#shell.terminal;
  }

  #withoutBriefReasons({ counts, waits, because }: DrainProgress): DrainProgress {
    const nowMs = this.#shell.clock.monotonicMs();
    const reasons = [because, ...waits.map(({ awaited }) => awaited)].filter((reason) => reason !== undefined);
    this.#reasons = new Map(reasons.map((reason) => [reason, this.#reasons.get(reason) ?? nowMs]));
    const lasting = (reason: string | undefined): string | undefined =>
      reason !== undefined && nowMs - (this.#reasons.get(reason) ?? nowMs) >= briefWaitMs ? reason : undefined;
    return {
      counts,
      because: lasting(because),
      waits: waits.map((one) => ({ ...one, awaited: lasting(one.awaited) })),
    };
  }

  /** Prints the parts of the present wait that have changed, and that are due by `untilMs`. */
  #printWait(untilMs: number): void {
    const { terminal, clock } = this.#shell;
    const { sentences = [], details = [] } = this.#last ?? {};
    const nowMs = clock.monotonicMs();
    const news = sentences.filter((sentence) => !this.#sentences.printed.includes(sentence));
    if (news.length > 0 && untilMs >= this.#sentences.dueMs) {
      terminal.lines(news.map((sentence) => [sentence]));
      this.#sentences = { printed: sentences, dueMs: nowMs + pauseMs.sentences };
    }
    if (details.length === 0) return;
    const printed = JSON.stringify(details);
    this.#details ??= { printed: "", dueMs: nowMs + pauseMs.firstDetails };
    if (untilMs < this.#details.dueMs || printed === this.#details.printed) return;
    terminal.lines(details);
    this.#details = { printed, dueMs: nowMs + pauseMs.details };
  }
}
