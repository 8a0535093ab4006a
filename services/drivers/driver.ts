/** What the drivers that come with baton share. */
import type { DriverAnswer, DriverRequest, DriverVerb } from "../../src/core/remap/edges/driver-contract.ts";

export interface Surroundings {
  readonly env: NodeJS.ProcessEnv;
  readonly signal: AbortSignal;
}

export type ShippedProgram = {
  readonly [Verb in DriverVerb]: (request: DriverRequest<Verb>, around: Surroundings) => Promise<DriverAnswer<Verb>>;
};

export type Decline = { readonly refused: string } | { readonly retryAfterMs: number };

/** Ends a verb early. Nothing has changed at the provider. */
export class Declined extends Error {
  readonly answer: Decline;

  constructor(answer: Decline) {
    super(JSON.stringify(answer));
    this.answer = answer;
  }
}

export function refusal(why: string): Declined {
  return new Declined({ refused: why.slice(0, 1_000) });
}

/** For a provider that is busy, and does not say for how long. */
export const busyMs = 5_000;
