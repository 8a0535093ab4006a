/**
 * One host's *claim* to one address on a LAN: whether the host may answer for it. It needs no coordinator.
 *
 * The host asks the segment in *rounds*, four a second, and probe-plan.ts chooses the questions. Every kernel that has the
 * address answers, also without an agent. A holder's questions carry its *rank*, so of two holders the older one finds out
 * and gives way.
 * The waits count rounds and not time, so a pause of this process makes no address look free.
 */
import { type ClaimOrder, type ClaimReport, type LanAddress, questionsMin } from "../node/claim.ts";
import { longSilence } from "./silence-memory.ts";

export interface Rank {
  readonly generation: bigint;
  /** Takeovers without a leader since that generation. */
  readonly takeovers: number;
}

/** An answer, an announcement, or a question with a rank, from another machine. */
export interface Sighting extends Pick<LanAddress, "address"> {
  /** Link-layer address. */
  readonly from: string;
  /** False: the sender has given way, and still has connections. */
  readonly holds: boolean;
  readonly rank?: Rank;
  /** Names the sender of a rank (departed.ts). Versions up to 0.4.0 send none. */
  readonly claimant?: number;
}

export interface Question extends LanAddress {
  /** Link-layer address. Absent: all machines. */
  readonly to?: string;
  readonly claim?: { readonly rank: Rank; readonly holds: boolean; readonly claimant?: number };
}

/** `doubtful`: the device has a carrier, but this host may be cut off. */
export type LinkHealth = "works" | "doubtful" | "down";

/** The unanswered questions that a host needs before it takes an address, because packets were lost lately. 0 on a clean LAN. */
export interface Patience {
  readonly standby: number;
  /** For a host that was told to hold the address, and has left it to another one. Its claim can't win while that one lives. */
  readonly formerHolder: number;
}

export interface RoundFacts {
  readonly sightings: readonly Sighting[];
  readonly link: LinkHealth;
  readonly patience: Patience;
  readonly linkAddress: string;
  /** The checks of the address pass here. */
  readonly isHealthy: boolean;
  readonly isRevoked: boolean;
  readonly departedClaimants: ReadonlySet<number>;
  /** Quarters of a second since the last round. */
  readonly ticks: number;
}

export interface RoundResult {
  /** Another machine has turned up for an address that this host holds, or has had to give up. */
  readonly hasConflict: boolean;
  /** Neighbours may have learnt another machine's link-layer address. */
  readonly announces: boolean;
  /** The length of a silence that has ended in this round, and so was no death. Otherwise 0. */
  readonly endedSilence: number;
}

/** An operator's claim is newer than all that a leader has ordered. */
export const byHandGeneration = 2n ** 63n - 1n;
/** For the first standby. It is more than {@link questionsMin}, so a holder that starts at the same time comes first. */
const takeoverRounds = 5;
const roundsPerTurn = 3;
/** An address whose host has become uncertain needs so many questions of its own before a takeover. */
const ownQuestionsMin = 2;
const vetoRounds = 8;
/** Rounds without a carrier after which a standby is about to take over. */
const unpluggedRounds = 4;
/** Source and target of a remap both answer for a moment. */
const overlapTicks = 8;
/** After this silence a holder's clients get resets. keepalived takes over after 2.6 to 3.6 s. */
export const deadRounds = 11;
/** A former holder that is heard again keeps its clients from getting resets for this time. */
const contestedTicks = 40;
/** A host that has given way waits this long for a leader to have its connections followed. */
const waitingTicks = 240;
/** After its cable is back, a host needs this time to be heard by the one that has taken its address. */
const mutedTicks = 6;
/** A departed host's answers don't count for this time after its claim. Later a member may have its link-layer address. */
const intrusionTicks = 40;
/** Longer than any pause between two questions. */
const neverTicks = 2 ** 30;
const noWaits = {
  muted: 0,
  intrusion: 0,
  overlap: 0,
  conflict: 0,
  veto: 0,
  quiet: 0,
  contested: 0,
  waiting: 0,
};

export class Claim {
  place: LanAddress;
  /** The generation with which the applied state tells this host to announce the address. */
  ordered: bigint | undefined;
  order: ClaimOrder | undefined;
  /** Set from a takeover until a leader has adopted it. */
  taken: Rank | undefined;
  /** Silence proves nothing on a network that has never brought an answer. */
  wasAnswered = false;
  /** Since the last question for this address, and since another machine last spoke for it. */
  unaskedTicks = neverTicks;
  unheardTicks = 0;
  /** This host has got the address from a silent one. */
  isInherited = false;
  #holds = false;
  /** `host`: the last round has asked for another address of the same host. */
  #asked: "own" | "host" | undefined;
  #unanswered = 0;
  /** Those of them that have named this address. */
  #ownUnanswered = 0;
  /** They count as unanswered questions for a takeover, but not for resets. */
  #missedHeartbeats = 0;
  #mayTake = false;
  #rival: string | undefined;
  /** Outlasts the rival's silence. */
  #lastRival: string | undefined;
  #isHostKnown = false;
  #heard: Rank | undefined;
  /** The last claim of a departed host that has the address without a leader's order. */
  #intruder: Sighting | undefined;
  #holderKernel: string | undefined;
  #link: LinkHealth = "works";
  #patience: Patience = { standby: 0, formerHolder: 0 };
  /** Another machine has had the address since this host last held it. */
  #hasYielded = false;
  #endedSilence = 0;
  #downRounds = 0;
  /** Ticks that are left of each wait. */
  readonly #left = { ...noWaits };

  constructor(place: LanAddress) {
    this.place = place;
  }

  get holds(): boolean {
    return this.#holds;
  }

  /** The host has the address, or takes it as soon as nobody answers. */
  get wants(): boolean {
    return this.ordered !== undefined || this.taken !== undefined;
  }

  /** Packets of unknown connections may belong to another host, so this one must not reset them. */
  get isQuiet(): boolean {
    return !this.#holds || this.#left.quiet > 0 || this.isContested;
  }

  /** Another host has turned up since this one got the address, and may have connections that have survived a partition. */
  get isContested(): boolean {
    return this.#left.contested > 0;
  }

  /** A segment from this host would make its client answer, and the new holder would reset that client. */
  get isMuted(): boolean {
    return !this.#holds && this.#left.muted > 0;
  }

  get isFree(): boolean {
    return this.#unanswered >= questionsMin;
  }

  get unanswered(): number {
    return this.#unanswered;
  }

  /** The link-layer address of the machine whose answers and silence count for this address. An inquiry has none. */
  get host(): string | undefined {
    if (this.#holds) return this.#rival;
    const isWatched = this.ordered !== undefined || (this.order !== undefined && this.wasAnswered);
    return isWatched && this.#isHostKnown && this.#lastRival !== this.#ignored ? this.#lastRival : undefined;
  }

  get missesHost(): boolean {
    return this.#unanswered > 0 || !this.hasLink;
  }

  /** The last question for this very address has had no answer. */
  get isMissing(): boolean {
    return this.#ownUnanswered > 0;
  }

  /** Further silence would change something. */
  get isPressing(): boolean {
    return this.#mayTake || this.#unanswered < this.#silenceMin;
  }

  /** This host may take the address from a machine that has missed a question. */
  get isSuspicious(): boolean {
    const isWatching = this.wants ? this.#hasYielded : this.wasAnswered && this.order?.turn !== undefined;
    return !this.#holds && isWatching && this.#unanswered > 0 && this.isPressing;
  }

  get hasLink(): boolean {
    return this.#link === "works";
  }

  get canAsk(): boolean {
    return this.#link !== "down" && !(this.#holds && this.#left.overlap > 0);
  }

  get isRanked(): boolean {
    return this.#holds || (this.ordered !== undefined && this.#left.waiting > 0);
  }

  get question(): Question {
    const holds = this.#holds;
    const to = holds || this.#unanswered > 0 ? undefined : this.#rival;
    return { ...this.place, ...(to && { to }), ...(this.isRanked && { claim: { rank: this.rank, holds } }) };
  }

  get report(): ClaimReport {
    const rival = this.#holds && this.#left.conflict > 0 ? undefined : this.#rival;
    return {
      address: this.place.address,
      holds: this.#holds,
      unanswered: this.#holds ? 0 : Math.min(this.#unanswered, questionsMin),
      ...(rival !== undefined && { rival }),
      ...(this.#link !== "works" && { cutOff: true }),
      ...(this.#holds && this.taken && { takenFrom: this.taken.generation }),
      ...(this.taken && this.#holderKernel && { holderKernel: this.#holderKernel }),
    };
  }

  /** Holds the address without asking. */
  hold(): void {
    this.#holds = true;
    this.#hasYielded = false;
    this.#rival = undefined;
    this.#isHostKnown = false;
    this.isInherited = this.#lastRival !== undefined && this.#unanswered > 0;
    Object.assign(this.#left, { overlap: overlapTicks, quiet: 0, waiting: 0 });
  }

  release(): void {
    this.#holds = false;
    this.#asked = undefined;
    this.#resetSilence();
    this.#left.waiting = 0;
    this.#left.contested = 0;
  }

  veto(): void {
    this.#left.veto = vetoRounds;
  }

  noteQuestion(about: "own" | "host"): void {
    if (this.#asked !== "own") this.#asked = about;
    if (about === "own") this.unaskedTicks = 0;
  }

  /** The host is alive, so only the questions for this very address still count. */
  hearHost(): void {
    if (this.#asked === "host") this.#asked = undefined;
    if (this.#unanswered > this.#ownUnanswered) this.#noteAnswer();
    this.#unanswered = this.#ownUnanswered;
    this.#missedHeartbeats = 0;
    if (!this.isFree) this.#rival = this.#lastRival;
  }

  /** The address may have moved to another host. */
  forgetHost(): void {
    if (this.#holds || !this.#isHostKnown) return;
    this.#isHostKnown = false;
    if (this.#asked === "host") this.#asked = undefined;
    this.#unanswered = Math.max(this.#ownUnanswered, Math.min(this.#unanswered, this.#silenceMin - ownQuestionsMin));
  }

  missHeartbeat(): void {
    if (this.wants || !this.#isHostKnown || this.#unanswered > 0) return;
    this.#unanswered = 1;
    this.#missedHeartbeats = 1;
  }

  /** A former holder that claims one address has connections at its other addresses too. */
  contestBy(hosts: ReadonlySet<string>): void {
    if (hosts.has(this.#lastRival ?? "")) this.#left.contested = contestedTicks;
  }

  takeByHand(isForced: boolean): void {
    this.release();
    this.forgetHost();
    this.#rival = undefined;
    this.#hasYielded = false;
    this.taken = this.#rankAfter(byHandGeneration);
    if (isForced) this.#begin();
  }

  round(facts: RoundFacts): RoundResult {
    for (const wait of Object.keys(noWaits) as (keyof typeof noWaits)[])
      this.#left[wait] = Math.max(0, this.#left[wait] - facts.ticks);
    this.unaskedTicks += Math.max(1, facts.ticks);
    this.unheardTicks += facts.ticks;
    this.#patience = facts.patience;
    const held = this.#holds;
    const hadRival = this.#rival !== undefined;
    // A machine that answers all the time and has no claim must not hold back resets forever.
    if (held && facts.sightings.some(({ rank }) => rank !== undefined || !hadRival))
      this.#left.contested = contestedTicks;
    this.#noteIntruder(facts);
    this.#listen(facts);
    const hasWon = held && this.#defend(facts);
    if (!held) this.#await(facts);
    this.#asked = undefined;
    const hasConflict = this.isRanked && !hadRival && this.#rival !== undefined;
    const isAloneAgain = hadRival && this.#rival === undefined;
    const endedSilence = this.#endedSilence;
    this.#endedSilence = 0;
    return { hasConflict, announces: this.#holds && (!held || hasWon || isAloneAgain), endedSilence };
  }

  /** It is above that of a departed host, so that host gives way by the usual rule. */
  get rank(): Rank {
    const own = this.taken ?? { generation: this.ordered ?? 0n, takeovers: 0 };
    const other = this.#intruder?.rank;
    if (other?.generation !== own.generation) return own;
    return { ...own, takeovers: Math.max(own.takeovers, other.takeovers + 1) };
  }

  /** The unanswered questions that this host waits for. */
  get #silenceMin(): number {
    const { standby, formerHolder } = this.#patience;
    if (this.wants) return Math.max(questionsMin, this.#hasYielded ? formerHolder : 0);
    const turn = this.order?.turn;
    return turn === undefined ? questionsMin : Math.max(takeoverRounds, standby) + turn * roundsPerTurn;
  }

  get #ignored(): string | undefined {
    return this.#holds || this.#left.intrusion === 0 ? undefined : this.#intruder?.from;
  }

  /** The silent host has answered. Nobody answers a holder, so its count means nothing. */
  #noteAnswer(): void {
    if (!this.#holds) this.#endedSilence = Math.max(this.#endedSilence, this.#unanswered);
  }

  #resetSilence(): void {
    this.#unanswered = 0;
    this.#ownUnanswered = 0;
    this.#missedHeartbeats = 0;
  }

  #noteIntruder({ sightings, departedClaimants }: RoundFacts): void {
    const known = this.ordered ?? this.order?.generation ?? 0n;
    // A revoked host may still be the recorded holder. A later generation shows that the host has joined again.
    const intrudes = ({ rank, claimant }: Sighting): boolean =>
      rank !== undefined &&
      claimant !== undefined &&
      departedClaimants.has(claimant) &&
      (rank.generation < known || (rank.generation === known && rank.takeovers > 0));
    const ranked = sightings.filter(({ holds, rank }) => holds && rank !== undefined);
    if (ranked.some(intrudes)) this.#left.intrusion = intrusionTicks;
    const last = ranked.findLast((one) => intrudes(one) || one.from === this.#intruder?.from) ?? this.#intruder;
    this.#intruder = last !== undefined && intrudes(last) ? last : undefined;
  }

  #rankAfter(known: bigint): Rank {
    const { generation = 0n, takeovers = 0 } = this.#heard ?? {};
    return generation < known ? { generation: known, takeovers: 1 } : { generation, takeovers: takeovers + 1 };
  }

  #listen({ sightings, link }: RoundFacts): void {
    const holders = sightings.filter(({ holds, from }) => holds && from !== this.#ignored);
    const from = holders.at(-1)?.from;
    this.#link = link;
    this.#downRounds = link === "down" ? this.#downRounds + 1 : 0;
    if (link === "down") this.#left.muted = mutedTicks;
    this.#heard = holders.findLast(({ rank }) => rank !== undefined)?.rank ?? this.#heard;
    if (from !== undefined && !(this.#holds && this.#left.overlap > 0)) {
      if (this.#rival === undefined) this.#left.conflict = overlapTicks;
      if (from === this.#lastRival) this.#noteAnswer();
      this.#hasYielded = !this.#holds;
      this.#rival = from;
      this.#lastRival = from;
      this.#isHostKnown = true;
      this.unheardTicks = 0;
      this.#resetSilence();
      this.wasAnswered ||= holders.some(({ rank }) => rank === undefined);
    } else if (link === "down" || (link === "doubtful" && this.order !== undefined && !this.wants))
      this.#resetSilence();
    else if (this.#asked !== undefined) {
      this.#unanswered++;
      if (this.#asked === "own") this.#ownUnanswered++;
    }
    if (!this.isFree) return;
    this.#rival = undefined;
    if (this.#holds) this.#isHostKnown = false;
  }

  /** Returns whether an older holder has appeared. */
  #defend({ sightings, linkAddress }: RoundFacts): boolean {
    const ranked = this.#left.overlap > 0 ? [] : sightings.filter(({ rank }) => rank !== undefined);
    const isOutranked = ranked.some((other) => other.holds && outranks(other, this.rank, linkAddress));
    // When the cable is back, this host must not answer before it has asked.
    if (isOutranked || (this.order !== undefined && this.#downRounds >= unpluggedRounds)) {
      this.release();
      this.#left.waiting = waitingTicks;
      this.#hasYielded = isOutranked;
      // The other host has taken this one for dead. On a lossy link, this host would make the same mistake next.
      if (isOutranked) this.#endedSilence = longSilence;
      return false;
    }
    return ranked.some(({ holds }) => holds);
  }

  #await({ isHealthy, isRevoked }: RoundFacts): void {
    this.#mayTake = false;
    if (isRevoked) return;
    if (this.#rival !== undefined) this.taken = undefined;
    if (this.wants) {
      if (this.#unanswered >= this.#silenceMin) this.#begin();
      return;
    }
    const { turn, generation = 0n } = this.order ?? {};
    if (turn === undefined || !this.wasAnswered || !isHealthy || this.#left.veto > 0) return;
    this.#mayTake = true;
    if (this.#asked === undefined || this.#unanswered < this.#silenceMin) return;
    this.taken = this.#rankAfter(generation);
    this.#holderKernel = this.taken.generation === generation ? this.order?.holderKernel : undefined;
    this.#begin();
  }

  #begin(): void {
    const quiet = this.taken === undefined ? 0 : Math.max(0, deadRounds + this.#missedHeartbeats - this.#unanswered);
    this.hold();
    Object.assign(this.#left, { overlap: 0, quiet });
  }
}

function outranks({ rank, from }: Sighting, own: Rank, linkAddress: string): boolean {
  if (rank === undefined) return false;
  if (rank.generation !== own.generation) return rank.generation > own.generation;
  return rank.takeovers === own.takeovers ? from > linkAddress : rank.takeovers > own.takeovers;
}
