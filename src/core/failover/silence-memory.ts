/**
 * Remembers the silences after which a host has answered again. They show how long the network can lose every packet, so a
 * new silence proves a death only if it is much longer (SPEC W15). All lengths count rounds of questions.
 */

/** If the longest of a minute's silences has the probability p, one that is four times as long has p⁴. */
const patienceFactor = 4;
/** A single silence may be an outage and not loss, so each one adds at most this much. */
const patiencePerSilence = 40;
const patienceMax = 160;
const rememberedRounds = 240;
/** So many rounds in a row without a silence show that the network is mended. */
const mendedRounds = 32;
/** After a long silence, a single answer may be the only packet that a very lossy link has let through. */
const confirmedRounds = 4;
/** So many silences are worth a report. */
const frequentMin = 5;

/** A silence of this length gives the full patience of a single one. */
export const longSilence = patiencePerSilence / patienceFactor;

export class SilenceMemory {
  /** Oldest first, and at most one for each round. */
  #silences: { readonly round: number; length: number }[] = [];
  #rounds = 0;
  #soundRounds = 0;
  #isUnconfirmed = false;

  /** The unanswered questions that prove nothing yet. */
  get patience(): number {
    if (this.#isUnconfirmed) return patienceMax;
    const longest = Math.max(0, ...this.#silences.map(({ length }) => length));
    return Math.min(longest * patienceFactor, this.#silences.length * patiencePerSilence, patienceMax);
  }

  get isLossy(): boolean {
    return this.#silences.length >= frequentMin;
  }

  /** A host has answered after so many unanswered questions. */
  note(length: number): void {
    if (length <= 0) return;
    const last = this.#silences.at(-1);
    if (last?.round === this.#rounds) last.length = Math.max(last.length, length);
    else this.#silences.push({ round: this.#rounds, length });
    this.#soundRounds = 0;
    this.#isUnconfirmed ||= length >= longSilence;
  }

  /** `isSilent`: a question has no answer yet. */
  round(isSilent: boolean): void {
    this.#rounds++;
    if (this.#silences.length === 0) return;
    if (!isSilent) this.#soundRounds++;
    const oldest = this.#soundRounds >= mendedRounds ? this.#rounds : this.#rounds - rememberedRounds;
    this.#silences = this.#silences.filter(({ round }) => round > oldest);
    this.#isUnconfirmed &&= this.#soundRounds < confirmedRounds && this.#silences.length > 0;
  }
}
