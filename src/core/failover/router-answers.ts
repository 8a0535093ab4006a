/**
 * Measures a host's own link by the answers of its router, as Lifeguard's *local health* does (SPEC W15).
 *
 * The router's answers use the same cable as the holder's. So the more of them were lost lately, the more must arrive during a
 * holder's silence before that silence proves anything. On a link that has lost none, a takeover does not wait.
 */

const rememberedRounds = 120;
/** An outage loses many questions in a row, and says little about the link after its end. */
const countedInRowMax = 2;
/** A living holder is heard at least as often as the router, so it stays silent for 12 answers in under one of 100,000 cases. */
const answersMax = 12;
/** So many counted losses, or so many in a row, are worth a report. */
const reported = { losses: 5, inRow: 10 } as const;

export class RouterAnswers {
  #rounds = 0;
  /** The rounds of the last answers and of the counted losses, oldest first. */
  #answers: readonly number[] = [];
  #losses: readonly number[] = [];
  #lostInRow = 0;

  /** The rounds that a silence must have lasted to contain enough answers. */
  get patience(): number {
    if (this.#losses.length === 0) return 0;
    const first = this.#answers.at(-Math.min(this.#losses.length + 1, answersMax));
    return first === undefined ? Number.POSITIVE_INFINITY : this.#rounds - first + 1;
  }

  get isMissing(): boolean {
    return this.#lostInRow > 0;
  }

  /** The counted losses before the last answer. */
  get earlierLosses(): number {
    return Math.max(0, this.#losses.length - Math.min(this.#lostInRow, countedInRowMax));
  }

  get isLossy(): boolean {
    return this.#losses.length >= reported.losses || this.#lostInRow >= reported.inRow;
  }

  /** `question`: what has become of the last round's. */
  round(question: "answered" | "lost" | "none"): void {
    const round = ++this.#rounds;
    this.#losses = this.#losses.filter((lost) => round - lost < rememberedRounds);
    if (question === "answered") {
      this.#answers = [...this.#answers, round].slice(-answersMax);
      this.#lostInRow = 0;
    } else if (question === "lost") {
      const isReplacing = ++this.#lostInRow > countedInRowMax;
      const kept = this.#losses.filter((_, at, all) => !isReplacing || at !== all.length - countedInRowMax);
      this.#losses = [...kept, round];
    }
  }
}
