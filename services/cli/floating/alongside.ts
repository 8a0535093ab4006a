import type { ClientEvidence } from "../../../src/core/api/maintenance.ts";

/** The rest of a host's drain, which the drain of its floating addresses takes along. Each step may throw. */
export interface Alongside {
  /** Moves the other addresses. The peers have agreed to take the floating ones by then. */
  move(): Promise<void>;
  /** Moves them back and throws if their clients fail. Call it regularly after the move. */
  check(): Promise<void>;
  /** Returns when nothing but floating addresses needs the host, with what the new clients of the others have met. */
  untilFree(): Promise<readonly ClientEvidence[]>;
  /** What has changed, for the message of a failure. Undefined: nothing. */
  stateText(): string | undefined;
}
