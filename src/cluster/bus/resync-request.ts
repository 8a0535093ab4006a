/** A tracker's request for an instance's flows in one shard, as JSON: `{"shard":3,"reason":"…"}`. */
import type { Result } from "../../core/api/result.ts";

export interface ResyncRequest {
  readonly shard: number;
  /** For logs. */
  readonly reason: string;
}

const reasonCharactersMax = 500;
const requestBytesMax = 4_096;

export function encodeResyncRequest({ shard, reason }: ResyncRequest): Uint8Array {
  return Buffer.from(JSON.stringify({ shard, reason: reason.slice(0, reasonCharactersMax) }));
}

export function decodeResyncRequest(data: Uint8Array, shards: number): Result<ResyncRequest, string> {
  if (data.length > requestBytesMax)
    return { ok: false, error: `the request has ${data.length} bytes; the maximum is ${requestBytesMax}` };
  let found: unknown;
  try {
    found = JSON.parse(Buffer.from(data).toString("utf8"));
  } catch {
    return { ok: false, error: "not JSON" };
  }
  const { shard, reason } = (found ?? {}) as { shard?: unknown; reason?: unknown };
  if (typeof shard !== "number" || !Number.isInteger(shard) || shard < 0 || shard >= shards)
    return { ok: false, error: `shard: expected a whole number from 0 to ${shards - 1}` };
  if (typeof reason !== "string" || reason.length > reasonCharactersMax)
    return { ok: false, error: `reason: expected a text of at most ${reasonCharactersMax} characters` };
  return { ok: true, value: { shard, reason } };
}
