/**
 * Decides whether a host's own link to a LAN works, and how long another host must be silent to count as dead. A virtual
 * machine keeps its carrier when it is cut off. So if its router answers, the host must also hear some machine.
 *
 * In simulations, a standby replaced a dead holder within 10 s at a loss of 10 % in each direction, and within 25 s at 30 %. At
 * 70 % it may never take over.
 */
import type { LinkHealth, Patience } from "./claim.ts";
import { RouterAnswers } from "./router-answers.ts";
import { SilenceMemory } from "./silence-memory.ts";

/** `host`: a watched host has fallen silent. `answer`: an answer is missing, although no host is silent. */
export type Missing = "host" | "answer" | "nothing";

export interface LinkFacts {
  readonly hasCarrier: boolean;
  /** Whose ARP or neighbour discovery has arrived since the last round. A router that holds a watched address is `others`. */
  readonly heard: "router" | "others" | "nobody";
  /** The host holds all its addresses, so it expects to hear nobody unless it asks its router. */
  readonly isAtRest: boolean;
  readonly missing: Missing;
}

/** `later`: the budget is used up. `no-router`: the host has none, or need not watch its link. */
export type RouterQuestion = "sent" | "later" | "no-router";

const silentRoundsMax = 3;
/** After a fault of the switch, holders get this time to answer again. */
const recoveryRounds = 12;
const roundsPerQuestion = 8;
/** The router is down if it misses so many questions in a row while other machines are heard. */
const routerMissesMax = 8;

export class LinkWatch {
  readonly silences = new SilenceMemory();
  #router = new RouterAnswers();
  #hasRouter = false;
  #routerMisses = 0;
  #silentRounds = 0;
  #doubtRounds = 0;
  #rounds = 0;
  #question: "none" | "due" | "sent" = "none";

  /** Without a router, a host can't tell its own losses from those of the holder. */
  get patience(): Patience {
    const ofSilences = this.silences.patience;
    const standby = this.#hasRouter ? this.#router.patience : ofSilences;
    return { standby, formerHolder: Math.max(standby, ofSilences) };
  }

  /** `own`: this host's link loses packets. `path`: that link or a holder's does. */
  get loss(): "own" | "path" | undefined {
    if (this.#hasRouter && this.#router.isLossy) return "own";
    return this.silences.isLossy ? "path" : undefined;
  }

  /** A host with recent losses keeps asking its router, because it may soon be a standby. */
  get hasLosses(): boolean {
    return this.#hasRouter && this.#router.patience > 0;
  }

  /** Call it after each round. It calls `ask` if a question for the router is due. */
  askRouter(ask: () => RouterQuestion): void {
    if (this.#question !== "due") return;
    const outcome = ask();
    if (outcome !== "later") this.#question = outcome === "sent" ? "sent" : "none";
    if (outcome === "no-router") [this.#hasRouter, this.#router] = [false, new RouterAnswers()];
  }

  round(facts: LinkFacts): LinkHealth {
    const { hasCarrier, heard, isAtRest, missing } = facts;
    const isWaiting = this.#question === "due";
    const hasAsked = this.#question === "sent";
    this.#noteRouter(facts, hasAsked && hasCarrier);
    this.silences.round(missing !== "nothing");
    this.#rounds++;
    const expectsAnswer = hasAsked || (!isAtRest && !isWaiting);
    this.#silentRounds = heard === "nobody" ? this.#silentRounds + Number(expectsAnswer) : 0;
    // A host in doubt asks in every second round, which leaves room for a segment test.
    const isInDoubt = this.#silentRounds > 0 || (this.#hasRouter && (missing !== "nothing" || this.#router.isMissing));
    const isNewlySilent = this.#silentRounds > 0 && this.#silentRounds <= silentRoundsMax;
    const isDue = isWaiting || isNewlySilent || (!hasAsked && (isInDoubt || this.#rounds % roundsPerQuestion === 1));
    this.#question = isDue ? "due" : "none";
    // A lossy link is often silent for a few rounds, and its host must still replace a dead holder.
    const isCutOff = this.#hasRouter && this.#silentRounds >= silentRoundsMax + 2 * this.#router.earlierLosses;
    this.#doubtRounds = !hasCarrier || isCutOff ? recoveryRounds : Math.max(0, this.#doubtRounds - 1);
    if (!hasCarrier) return "down";
    return this.#doubtRounds > 0 ? "doubtful" : "works";
  }

  #noteRouter({ heard, missing }: LinkFacts, hasAsked: boolean): void {
    this.#router.round(!hasAsked ? "none" : heard === "router" ? "answered" : "lost");
    if (!hasAsked) return;
    // A host that can't send still hears others, but none of them answers it.
    this.#routerMisses = heard === "others" && missing !== "answer" ? this.#routerMisses + 1 : 0;
    this.#hasRouter = heard === "router" || (this.#hasRouter && this.#routerMisses < routerMissesMax);
  }
}
