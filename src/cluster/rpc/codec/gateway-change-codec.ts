/**
 * Changes of a gateway's state, as coordinators send them instead of whole tables.
 *
 * A long change is sent in parts, so that neither side's event loop is held by it. The first state of a stream is a change
 * of an empty one.
 */

import type { Result } from "../../../core/api/result.ts";
import type { Fence } from "../../../core/node/fence.ts";
import {
  changedGateway,
  type GatewayChange,
  gatewayChange,
  type ListChange,
  mappingKey,
  proofKey,
} from "../../../core/node/gateway-change.ts";
import type { Accept, GatewayState, Mapping, ProofRequest } from "../../../core/node/state.ts";
import { GatewayChange as GatewayChangeMessage } from "../../gen/baton/v1/node.ts";
import * as limits from "../limits.ts";
import { decode, FieldFault, readAddress, readId, readList, readPresent } from "./fields.ts";
import { type DesiredState, fenceToProto, gatewayStateToProto, readFence, readGatewayState } from "./node-codec.ts";

export type DesiredGateway = Extract<DesiredState, { readonly kind: "gateway" }>;

/** Changed mappings in one part. */
const partMappingsMax = 2_000;

/** The change that leads from `base` to `next`. Without `base`: the whole state. */
export function* gatewayChangeParts(
  base: DesiredGateway | undefined,
  { fence, state }: DesiredGateway,
): Generator<GatewayChangeMessage> {
  const change = gatewayChange(base?.state ?? { mappings: [], accepts: [], proofs: [] }, state);
  const common = { fence: fenceToProto(fence), base: base?.fence.generation ?? 0n };
  const { mappings, accepts, proofs } = change;
  for (let at = 0; ; at += partMappingsMax) {
    const more = at + partMappingsMax < mappings.set.length;
    const part = mappings.set.slice(at, at + partMappingsMax);
    const first = at === 0;
    yield {
      ...common,
      more,
      set: gatewayStateToProto({
        ...state,
        mappings: part,
        accepts: first ? accepts.set : [],
        proofs: first ? proofs.set : [],
      }),
      removedMappings: first ? goneKeys(mappings, mappingKey) : [],
      removedAccepts: first
        ? accepts.gone.map(({ address, private: own, retiring }) => ({
            address,
            privateAddress: own,
            retiring,
            ports: [],
          }))
        : [],
      removedProofs: first ? goneKeys(proofs, proofKey) : [],
    };
    if (!more) return;
  }
}

/** The encoded change that leads from `base` to `next`; undefined if it is so long that it has several parts. */
export function encodeGatewayChange(base: DesiredGateway, next: DesiredGateway): Uint8Array | undefined {
  const [change, ...more] = gatewayChangeParts(base, next);
  return change === undefined || more.length > 0 ? undefined : GatewayChangeMessage.encode(change).finish();
}

/** Keys that are removed and not set again. */
function goneKeys<T>({ gone, set }: ListChange<T>, keyOf: (entry: T) => string): string[] {
  const kept = new Set(set.map(keyOf));
  return gone.map(keyOf).filter((key) => !kept.has(key));
}

/** Puts together what one stream brings. */
export class GatewayChangeReader {
  /** The state that was read last. */
  #base: DesiredGateway | undefined;
  /** Parts of an unfinished change, applied. */
  #partial: GatewayState | undefined;

  /** A whole state came instead of a change. */
  reset(base: DesiredState): void {
    this.#base = base.kind === "gateway" ? base : undefined;
    this.#partial = undefined;
  }

  /** The state that results; undefined while parts of it are missing. */
  read(message: GatewayChangeMessage): Result<DesiredGateway | undefined, string> {
    return decode(() => {
      const fence = readFence("fence", readPresent("fence", message.fence));
      const set = readGatewayState(readPresent("set", message.set));
      const state = changedGateway(this.#stateBefore(message, set), changeOf(message, set));
      this.#partial = message.more ? state : undefined;
      return message.more ? undefined : this.#finish(fence, state);
    });
  }

  /** Throws if the bytes are no change. */
  decode(bytes: Uint8Array): Result<DesiredGateway | undefined, string> {
    return this.read(GatewayChangeMessage.decode(bytes));
  }

  #finish(fence: Fence, state: GatewayState): DesiredGateway {
    this.#base = { kind: "gateway", fence, state };
    return this.#base;
  }

  #stateBefore({ base }: GatewayChangeMessage, set: GatewayState): GatewayState {
    const { fabric, publicPrefixes, probeSource } = set;
    const common = { fabric, publicPrefixes, probeSource };
    if (this.#partial !== undefined) return { ...this.#partial, ...common };
    if (base === 0n) return { ...common, mappings: [], accepts: [], proofs: [] };
    const known = this.#base;
    if (known?.fence.generation !== base)
      throw new FieldFault("base", `generation ${known?.fence.generation ?? "0, for there is no state"}`, base);
    return { ...known.state, ...common };
  }
}

function changeOf(message: GatewayChangeMessage, set: GatewayState): GatewayChange {
  const max = limits.addressesMax;
  const goneMappings = readList("removed_mappings", message.removedMappings, max, (text, field) => ({
    address: readAddress(field, text),
  }));
  const goneAccepts = readList("removed_accepts", message.removedAccepts, max, (accept, field) => ({
    address: readAddress(`${field}.address`, accept.address),
    private: readAddress(`${field}.private_address`, accept.privateAddress),
  }));
  const goneProofs = readList("removed_proofs", message.removedProofs, limits.requestsMax, (text, field) => ({
    id: readId(field, text),
  }));
  return {
    mappings: { gone: goneMappings as Mapping[], set: set.mappings },
    accepts: { gone: goneAccepts as Accept[], set: set.accepts },
    proofs: { gone: goneProofs as ProofRequest[], set: set.proofs },
  };
}
