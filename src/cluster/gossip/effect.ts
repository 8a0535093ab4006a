/** Actions that the state machine requests from its caller, and how the caller reports their results. */
import type { MemberAddress, MemberEvent, MemberName } from "./member.ts";
import type { PacketMessage, StreamMessage } from "./message.ts";

export type Effect =
  /** One UDP packet. `bytes` is the size of its messages without the envelope. */
  | {
      readonly kind: "send";
      readonly to: MemberAddress;
      readonly messages: readonly PacketMessage[];
      readonly bytes: number;
    }
  /**
   * Connect by TCP, send `message`, and pass the answer to `dialAnswered`. If that returns a message, send it. Then
   * close. If a step fails or all of it takes longer than `timeoutMs`, call `dialFailed` instead. Exactly one of both
   * is called, once.
   */
  | {
      readonly kind: "dial";
      readonly id: number;
      readonly to: MemberAddress;
      readonly message: StreamMessage;
      readonly timeoutMs: number;
    }
  | { readonly kind: "event"; readonly event: MemberEvent }
  /** This member's `leave` was sent often enough. The process may end. */
  | { readonly kind: "departed" }
  | { readonly kind: "joined-cluster"; readonly through: MemberAddress; readonly name: MemberName | undefined };
