/** What an agent keeps on disk, so that it can act without a leader after a restart. */
import { join } from "node:path";
import { z } from "zod";
import { watchFromBytes, watchToBytes } from "../../cluster/rpc/codec/watch-order-codec.ts";
import type { WatchOrder } from "../../core/node/state.ts";
import { addressField } from "../../runtime/config-fields.ts";
import type { FileCodec } from "../../runtime/state-file.ts";
import type { DatedClaim } from "./takeover-times.ts";

export interface SavedClaims {
  readonly order: WatchOrder;
  readonly claims: readonly DatedClaim[];
  /** Serial number of this host's certificate, if a coordinator has called it revoked. */
  readonly revokedSerial?: string;
}

/** It also has the requests of `baton addresses take`. */
export const claimDirectoryIn = (stateDirectory: string): string => join(stateDirectory, "claims");
export const claimFileIn = (stateDirectory: string): string => join(claimDirectoryIn(stateDirectory), "saved");

const rank = z.object({ generation: z.coerce.bigint(), takeovers: z.int() });
const claim = {
  address: addressField,
  hostAddress: addressField,
  wasAnswered: z.boolean(),
  taken: z.exactOptional(rank),
  takenAtMs: z.exactOptional(z.number()),
};
const content = z.object({
  order: z.base64(),
  revokedSerial: z.exactOptional(z.string()),
  claims: z.array(z.object(claim)),
});

export const claimFileCodec: FileCodec<SavedClaims> = {
  encode({ order, ...rest }) {
    const value = { order: Buffer.from(watchToBytes(order)).toString("base64"), ...rest };
    return Buffer.from(JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? String(part) : part)));
  },
  decode(bytes) {
    try {
      const saved = content.parse(JSON.parse(Buffer.from(bytes).toString()));
      const order = watchFromBytes(Buffer.from(saved.order, "base64"));
      return order.ok ? { ok: true, value: { ...saved, order: order.value } } : order;
    } catch {
      return { ok: false, error: "its content is invalid" };
    }
  },
};
