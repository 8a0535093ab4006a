/** A question to a peer is one number: a tag of 15 bits, a bit for UDP, and a port. Pure. */
import type { Protocol } from "../../core/flow/flow.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";

export interface Question {
  readonly tag: number;
  readonly protocol: Protocol;
  readonly port: number;
}

const udpBit = 1 << 16;
const tagShift = 17;

export const tagOf = (text: string): number => fnv1a32(text) % 2 ** (32 - tagShift);

export const packQuestion = ({ tag, protocol, port }: Question): number =>
  ((tag << tagShift) | (protocol === "udp" ? udpBit : 0) | port) >>> 0;

export const unpackQuestion = (bits: number): Question => ({
  tag: bits >>> tagShift,
  protocol: bits & udpBit ? "udp" : "tcp",
  port: bits % udpBit,
});
