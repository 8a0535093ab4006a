/** Decides whether a tracker can continue from its stored copy of a shard or has to rebuild the shard. */
import { createHash } from "node:crypto";
import type { StreamRange } from "../cluster/bus/bus.ts";
import type { Position } from "./record.ts";

const fingerprintBytes = 16;

export type StoreVerdict = { readonly kind: "continue" } | { readonly kind: "rebuild"; readonly reason: string };

export function fingerprintOf(data: Uint8Array): Uint8Array {
  return createHash("sha256").update(data).digest().subarray(0, fingerprintBytes);
}

/** `message`: the message that the stream holds at the stored position, if there is one. */
export function judgeStore(
  position: Position | undefined,
  range: StreamRange,
  message: Uint8Array | undefined,
): StoreVerdict {
  const applied = position?.sequence ?? 0n;
  if (applied > range.last)
    return rebuild(`the stored shard is at message ${applied}, but the stream ends at ${range.last}`);
  if (applied + 1n < range.first)
    return rebuild(
      `the stored shard is at message ${applied}, but the stream begins at ${range.first}: messages have expired`,
    );
  if (position === undefined || applied === 0n || applied < range.first) return { kind: "continue" };
  if (message === undefined) return rebuild(`the stream has no message ${applied}, which the stored shard includes`);
  if (!Buffer.from(fingerprintOf(message)).equals(position.fingerprint))
    return rebuild(`message ${applied} of the stream differs from the one that the stored shard includes`);
  return { kind: "continue" };
}

function rebuild(reason: string): StoreVerdict {
  return { kind: "rebuild", reason };
}
