/**
 * Decides whether a host's own link to a LAN works. A virtual machine keeps its carrier when it is cut off. So if its router
 * answers, the host must also hear some machine.
 */
import type { LinkHealth } from "./claim.ts";

export interface LinkFacts {
  readonly hasCarrier: boolean;
  /** Whose ARP or neighbour discovery has arrived since the last round. A router that holds a watched address is `others`. */
  readonly heard: "router" | "others" | "nobody";
  /** The host holds all its addresses, so it expects to hear nobody unless it asks its router. */
  readonly isAtRest: boolean;
}

const silentRoundsMax = 3;
/** After a fault of the switch, holders get this time to answer again. */
const recoveryRounds = 12;
const roundsPerQuestion = 8;

export class LinkWatch {
  #hasRouter = false;
  #silentRounds = 0;
  #doubtRounds = 0;
  #rounds = 0;
  #question: "none" | "due" | "sent" = "none";

  /** Call it after each round. It calls `ask` if a question for the router is due. `ask` returns false if that has to wait. */
  askRouter(ask: () => boolean): void {
    if (this.#question === "due" && ask()) this.#question = "sent";
  }

  round({ hasCarrier, heard, isAtRest }: LinkFacts): LinkHealth {
    const isWaiting = this.#question === "due";
    if (this.#question === "sent" && heard !== "nobody") this.#hasRouter = heard === "router";
    this.#rounds++;
    const expectsAnswer = this.#question === "sent" || (!isAtRest && !isWaiting);
    this.#silentRounds = heard === "nobody" ? this.#silentRounds + Number(expectsAnswer) : 0;
    // A host that is cut off asks in every second round, which leaves room for a segment test.
    const isSilent = this.#silentRounds > silentRoundsMax ? this.#rounds % 2 === 1 : this.#silentRounds > 0;
    this.#question = isWaiting || isSilent || this.#rounds % roundsPerQuestion === 1 ? "due" : "none";
    const fails = !hasCarrier || (this.#hasRouter && this.#silentRounds >= silentRoundsMax);
    this.#doubtRounds = fails ? recoveryRounds : Math.max(0, this.#doubtRounds - 1);
    if (!hasCarrier) return "down";
    return this.#doubtRounds > 0 ? "doubtful" : "works";
  }
}
