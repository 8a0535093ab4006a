/**
 * Proof packets: a gateway sends them through a channel to check that full-size packets pass there and back.
 *
 * A proof looks like normal traffic: a TCP segment with PSH and ACK from outside the fabric, as large as a packet may
 * be. A plain echo request would also pass where firewalls, reverse-path filters or a cloud's source checks drop
 * followed packets. The owner's agent answers with a reply of the same size. A request that comes back unanswered
 * proves nothing.
 *
 * Payload, numbers in network order, the rest of the packet filled with a pattern:
 *
 *     0  8  "BATONPRF"          10  2  link            30  1  length of the id
 *     8  1  version             12  2  mtu             31  1  length of the sender's name
 *     9  1  1 request, 2 reply  14 16  nonce           32     id, sender (ASCII)
 *
 * The sender draws a new nonce for each proof and run. A reply that comes back to its sender must contain the nonce. A
 * reply that comes back to another gateway is accepted if that gateway was asked for the same proof, because outsiders
 * don't know the proof's id either.
 */
import type { AddressFamily, IpAddress } from "../../../core/flow/address.ts";
import type { LinkId, ProofRequest } from "../../../core/node/state.ts";
import { linkIdMax } from "../../../core/node/state.ts";
import type { ProofReport } from "../../../core/node/status.ts";
import { tcpPacketHeaderBytes } from "./packet.ts";

export interface Proof {
  readonly kind: "request" | "reply";
  /** Id of the request; printable ASCII, 1 to {@link proofIdMax} characters. */
  readonly id: string;
  /** Gateway that has sent the request; printable ASCII, 1 to {@link proofSenderMax} characters. */
  readonly sender: string;
  readonly link: LinkId;
  /** Size of the whole packet, bytes, IP header included. */
  readonly mtu: number;
  /** {@link proofNonceBytes} bytes. */
  readonly nonce: Uint8Array;
}

export const proofIdMax = 128;
export const proofSenderMax = 63;
export const proofNonceBytes = 16;
/** Source port of a request, and destination port of its reply. The other port is the link id. */
export const proofPort = 7703;
/** The same for a proof that arrives at the clients' device of the holder. */
export const arrivalProofPort = 7704;
/** Number of bytes of a proof packet that its receiver needs, from the IP header on. */
export const proofSnapBytes = 320;

const magic = [0x42, 0x41, 0x54, 0x4f, 0x4e, 0x50, 0x52, 0x46] as const;
const version = 1;
const fixedBytes = 32;
/** Smallest packet that has room for any proof. */
const proofMtuMin = tcpPacketHeaderBytes(4) + fixedBytes + proofIdMax + proofSenderMax;
const proofMtuMax = 65_535;

const printable = /^[\x21-\x7e]+$/;

/** Returns why a request is invalid, or undefined if it is valid. */
export function checkProofRequest(request: ProofRequest): string | undefined {
  if (!isName(request.id, proofIdMax)) return `its id must have 1 to ${proofIdMax} printable ASCII characters`;
  if (request.mtu < proofMtuMin || request.mtu > proofMtuMax)
    return `its size must be ${proofMtuMin} to ${proofMtuMax} bytes, not ${request.mtu}`;
  return undefined;
}

/**
 * Encodes the payload of a proof packet of `proof.mtu` bytes, headers of the given family included.
 * @throws RangeError if a name is invalid or does not fit
 */
export function encodeProof(proof: Proof, family: AddressFamily): Uint8Array {
  if (!isName(proof.id, proofIdMax) || !isName(proof.sender, proofSenderMax))
    throw new RangeError(`a path test can't contain the id and sender ${JSON.stringify([proof.id, proof.sender])}`);
  const payload = new Uint8Array(Math.max(0, proof.mtu - tcpPacketHeaderBytes(family)));
  for (let at = 0; at < payload.length; at++) payload[at] = at;
  const names = new TextEncoder().encode(proof.id + proof.sender);
  if (fixedBytes + names.length > payload.length)
    throw new RangeError(`a path test does not fit into ${proof.mtu} bytes`);
  payload.set([...magic, version, proof.kind === "request" ? 1 : 2]);
  const view = new DataView(payload.buffer);
  view.setUint16(10, proof.link);
  view.setUint16(12, proof.mtu);
  payload.set(proof.nonce, 14);
  payload.set([proof.id.length, proof.sender.length], 30);
  payload.set(names, fixedBytes);
  return payload;
}

/**
 * Decodes a payload, which may be truncated as in a log copy of {@link proofSnapBytes} bytes. Undefined if it is not a
 * proof.
 */
export function decodeProof(payload: Uint8Array): Proof | undefined {
  if (payload.length < fixedBytes || !magic.every((byte, index) => payload[index] === byte)) return undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const kind = kinds[view.getUint8(9)];
  if (view.getUint8(8) !== version || kind === undefined) return undefined;
  const senderAt = fixedBytes + view.getUint8(30);
  const id = asciiOf(payload.subarray(fixedBytes, senderAt));
  const sender = asciiOf(payload.subarray(senderAt, senderAt + view.getUint8(31)));
  if (id.length !== view.getUint8(30) || sender.length !== view.getUint8(31)) return undefined;
  const link = view.getUint16(10);
  if (!isName(id, proofIdMax) || !isName(sender, proofSenderMax) || link < 1 || link > linkIdMax) return undefined;
  return { kind, id, sender, link, mtu: view.getUint16(12), nonce: payload.slice(14, 14 + proofNonceBytes) };
}

function isName(text: string, max: number): boolean {
  return text.length <= max && printable.test(text);
}

const kinds: Readonly<Record<number, Proof["kind"]>> = { 1: "request", 2: "reply" };

function asciiOf(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes);
}

/** What a gateway checks returned proofs against. */
export interface ProofExpectation {
  readonly gateway: string;
  readonly requests: readonly ProofRequest[];
  /** Nonces of the requests that this run of the gateway has sent, by id. */
  readonly nonces: ReadonlyMap<string, Uint8Array>;
}

/**
 * Returns what a returned packet proves, or undefined if it proves nothing. A reply with another source address has not
 * taken the path of return traffic, for example because a routing rule of the owner's host has diverted it.
 *
 * @param packet fields of the reply's IP header; `totalBytes` is its total length
 */
export function judgeReply(
  proof: Proof,
  packet: { readonly source: IpAddress; readonly totalBytes: number },
  expected: ProofExpectation,
): ProofReport | undefined {
  const request = expected.requests.find((candidate) => candidate.id === proof.id);
  if (request === undefined || proof.kind !== "reply") return undefined;
  if (request.answerPrivate !== undefined && request.answerPrivate !== packet.source) return undefined;
  if (proof.link !== request.link || proof.mtu !== request.mtu || packet.totalBytes !== request.mtu) return undefined;
  if (proof.sender === expected.gateway && !sameBytes(proof.nonce, expected.nonces.get(proof.id))) return undefined;
  return { id: proof.id, sender: proof.sender, mtu: proof.mtu };
}

function sameBytes(left: Uint8Array, right: Uint8Array | undefined): boolean {
  return right !== undefined && left.length === right.length && left.every((byte, index) => byte === right[index]);
}
