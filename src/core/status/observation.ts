/** What a check of the status returns if it has found something. */
import type { Cause } from "../api/cause.ts";

export interface Observation {
  readonly text: string;
  readonly next?: string;
  /** Of the refusal, waits, troubles or held-back nodes that the text sums up. */
  readonly causes?: readonly Cause[];
}
