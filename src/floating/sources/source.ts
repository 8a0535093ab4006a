/** Where an agent's floating addresses come from. */
import type { Result } from "../../core/api/result.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";

export interface AddressSource {
  /**
   * Yields the complete and valid list, first as it is and then after each change. A list may repeat. A source that fails
   * yields the cause and keeps trying. Throws only the abort reason.
   */
  lists(signal: AbortSignal): AsyncIterable<Result<readonly FloatingAddress[], string>>;
}
