/**
 * Decides whether a host's own link to a LAN works. A virtual machine keeps its carrier when it is cut off. So if its router
 * answers, the host must also hear some machine.
 */
import type { LinkHealth } from "./claim.ts";

export interface LinkFacts {
  readonly hasCarrier: boolean;
  /** Whose ARP or neighbour discovery has arrived since the last round. A router that holds a watched address is `others`. */
  readonly heard: "router" | "others" | "nobody";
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

  /** Whether the host must ask for its router after this round. */
  get asksRouter(): boolean {
    return this.#silentRounds > 0 || this.#rounds % roundsPerQuestion === 1;
  }

  round({ hasCarrier, heard }: LinkFacts): LinkHealth {
    if (this.asksRouter && heard !== "nobody") this.#hasRouter = heard === "router";
    this.#rounds++;
    this.#silentRounds = heard === "nobody" ? this.#silentRounds + 1 : 0;
    const fails = !hasCarrier || (this.#hasRouter && this.#silentRounds >= silentRoundsMax);
    this.#doubtRounds = fails ? recoveryRounds : Math.max(0, this.#doubtRounds - 1);
    if (!hasCarrier) return "down";
    return this.#doubtRounds > 0 ? "doubtful" : "works";
  }
}
