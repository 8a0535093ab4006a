/** A driver as the leader sees it. */
import type { DriverOutcome, DriverRequest, DriverVerb } from "../../core/remap/edges/driver-contract.ts";

export interface Driver {
  /** Time between two looks at an address that does not move. */
  readonly pollMs: number;
  readonly callsPerMinute: number;
  /** Throws only the abort reason. */
  call<Verb extends DriverVerb>(
    verb: Verb,
    request: DriverRequest<Verb>,
    signal: AbortSignal,
  ): Promise<DriverOutcome<Verb>>;
}

/** By the name of the edge. */
export type Drivers = ReadonlyMap<string, Driver>;
