/** Events of the simulator. `boot` distinguishes a process from earlier ones of the same node. */
import type { MemberAddress } from "../../src/cluster/gossip/member.ts";
import type { PacketMessage, StreamMessage } from "../../src/cluster/gossip/message.ts";
import type { Dial } from "./dial.ts";
import type { Fault } from "./scenario.ts";

export type SimulationEvent =
  /** Scheduled for `dueMs`. Ignored if the node has scheduled another tick since. */
  | { readonly kind: "tick"; readonly node: number; readonly dueMs: number }
  | { readonly kind: "fault"; readonly fault: Fault }
  | { readonly kind: "load"; readonly node: number }
  | { readonly kind: "resume"; readonly node: number; readonly boot: number }
  | { readonly kind: "sample" }
  | Delivery;

/** Input that reaches a process through its sockets, and therefore waits while the process is paused. */
export type Delivery =
  | {
      readonly kind: "packet";
      readonly node: number;
      readonly from: MemberAddress;
      readonly messages: readonly PacketMessage[];
    }
  | { readonly kind: "stream"; readonly node: number; readonly dial: Dial; readonly message: StreamMessage }
  | { readonly kind: "answer"; readonly node: number; readonly dial: Dial; readonly message: StreamMessage }
  /** The connection was refused, closed without an answer, or timed out. */
  | { readonly kind: "dial-failed"; readonly node: number; readonly dial: Dial };
