/**
 * The digest of a gateway's state, for its fence.
 *
 * It rests on a sum of hashes, one for each entry, so that a change of one entry costs the same in a table of any length.
 * The sum does not depend on the order of the entries. The digest tells apart states that one cluster produces; it is no
 * protection against forgery.
 */
import { hash } from "node:crypto";
import { formatPrefix } from "../../../core/flow/address.ts";
import { type GatewayChange, gatewayChange } from "../../../core/node/gateway-change.ts";
import type { Accept, GatewayState, Mapping, ProofRequest } from "../../../core/node/state.ts";

/** 128 bits, as four 32-bit words that are added separately. */
type Sum = Uint32Array;

/** Odd numbers with irregular bits: one hash function for each word of the sum. */
const multipliers = [0x85ebca6b, 0xc2b2ae35, 0x27d4eb2f, 0x9e3779b1] as const;

const sums = new WeakMap<GatewayState, Sum>();
const digests = new WeakMap<GatewayState, string>();
const noEntries = { mappings: [], accepts: [], proofs: [] };

/**
 * 64 hexadecimal digits. With `change`, which led from `before` to this state, it costs time in the length of the change
 * if the digest of `before` was computed earlier.
 */
export function digestOfGateway(state: GatewayState, before?: GatewayState, change?: GatewayChange): string {
  const known = digests.get(state);
  if (known !== undefined) return known;
  const base = before === undefined ? undefined : sums.get(before);
  const sum = Uint32Array.from(base ?? new Uint32Array(multipliers.length));
  const { mappings, accepts, proofs } =
    base !== undefined && change !== undefined ? change : gatewayChange(noEntries, state);
  for (const entry of mappings.gone) add(sum, mappingText(entry), -1);
  for (const entry of mappings.set) add(sum, mappingText(entry), 1);
  for (const entry of accepts.gone) add(sum, acceptText(entry), -1);
  for (const entry of accepts.set) add(sum, acceptText(entry), 1);
  for (const entry of proofs.gone) add(sum, proofText(entry), -1);
  for (const entry of proofs.set) add(sum, proofText(entry), 1);
  sums.set(state, sum);
  const digest = hash("sha256", `${commonText(state)} ${sum.join(" ")}`);
  digests.set(state, digest);
  return digest;
}

function add(sum: Sum, text: string, sign: 1 | -1): void {
  for (const [word, multiplier] of multipliers.entries()) {
    let value: number = multiplier;
    for (let index = 0; index < text.length; index++) {
      value = Math.imul(value ^ text.charCodeAt(index), multiplier);
      value ^= value >>> 15;
    }
    value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35);
    sum[word] = (sum[word] ?? 0) + sign * ((value ^ (value >>> 16)) >>> 0);
  }
}

function mappingText({ address, private: own, generation }: Mapping): string {
  return `mapping ${address} ${own} ${generation}`;
}

function acceptText({ address, private: own, retiring, ports = [] }: Accept): string {
  return ["accept", address, own, retiring, ...ports].join(" ");
}

function proofText({ id, link, targetPrivate, mtu }: ProofRequest): string {
  return `proof ${id} ${link} ${targetPrivate} ${mtu}`;
}

function commonText({ fabric, publicPrefixes, probeSource }: GatewayState): string {
  return [fabric.map(formatPrefix), publicPrefixes.map(formatPrefix), probeSource].join(" ; ");
}
