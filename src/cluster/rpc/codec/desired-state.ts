/** Encodes the desired states of one kind of node, for the wire and for the state file. */

import type { Result } from "../../../core/api/result.ts";
import type { NodeKind } from "../../../core/node/status.ts";
import { DesiredState as DesiredStateMessage } from "../../gen/baton/v1/node.ts";
import { type DesiredState, desiredStateFromProto, desiredStateToProto } from "./node-codec.ts";

export type DesiredStateOf<K extends NodeKind> = Extract<DesiredState, { readonly kind: K }>;

/**
 * `encode` and `decode` serve as the codec of a state file. `read` converts a message that a stream has already
 * decoded.
 */
export interface DesiredStateCodec<K extends NodeKind> {
  readonly kind: K;
  encode(desired: DesiredStateOf<K>): Uint8Array;
  decode(bytes: Uint8Array): Result<DesiredStateOf<K>, string>;
  read(message: DesiredStateMessage): Result<DesiredStateOf<K>, string>;
}

export function desiredStateCodec<K extends NodeKind>(kind: K): DesiredStateCodec<K> {
  const read = (message: DesiredStateMessage): Result<DesiredStateOf<K>, string> => {
    const decoded = desiredStateFromProto(message);
    if (!decoded.ok) return decoded;
    if (decoded.value.kind !== kind)
      return {
        ok: false,
        error: `state: expected a state for a node of kind ${kind}, found one for kind ${decoded.value.kind}`,
      };
    return { ok: true, value: decoded.value as DesiredStateOf<K> };
  };
  return {
    kind,
    encode: (desired) => DesiredStateMessage.encode(desiredStateToProto(desired)).finish(),
    decode(bytes) {
      try {
        return read(DesiredStateMessage.decode(bytes));
      } catch (error) {
        return { ok: false, error: `it does not hold a desired state: ${String(error)}` };
      }
    },
    read,
  };
}
