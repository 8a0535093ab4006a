/** A tracker's answer to a flow look-up. */
import type { Flow } from "./flow.ts";

export type FlowAnswer =
  | { readonly kind: "owned"; readonly flow: Flow }
  /** The tracker has seen the flow and knows that it has ended. */
  | { readonly kind: "closed"; readonly owner: string; readonly appliedSequence: bigint }
  /**
   * The tracker's copy of the shard is complete and does not contain the flow. The flow may have opened after
   * `appliedSequence`.
   */
  | { readonly kind: "absent"; readonly appliedSequence: bigint }
  /**
   * The tracker cannot tell: its copy of the shard lags or is being rebuilt, or the flow belongs to another shard or
   * tracker.
   */
  | { readonly kind: "unknown"; readonly reason: string };
