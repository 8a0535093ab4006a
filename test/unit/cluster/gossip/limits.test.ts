/** The last value that each field of a message allows, and the first that it does not (M8). */
import { describe, expect, it } from "vitest";
import { ByteWriter } from "../../../../src/cluster/gossip/bytes.ts";
import { incarnationMax } from "../../../../src/cluster/gossip/member.ts";
import type { Ack, Alive, PacketMessage, SyncEntry } from "../../../../src/cluster/gossip/message.ts";
import { decodeMetadata, encodeMetadata, type MemberMetadata } from "../../../../src/cluster/gossip/metadata.ts";
import { decodeStreamMessage, encodeStreamMessage } from "../../../../src/cluster/gossip/stream-wire.ts";
import { decodePacket, encodePacket } from "../../../../src/cluster/gossip/wire.ts";
import { alive } from "./lone-member.ts";
import { profileOf } from "./small-cluster.ts";

const errorOf = (decoded: { ok: true } | { ok: false; error: string }): string | undefined =>
  decoded.ok ? undefined : decoded.error;
const report = { name: "n1", incarnation: 1, version: 1, level: 1 };
const entry: SyncEntry = { profile: profileOf(1), incarnation: 1, state: "alive", load: report };
const withVersion = (current: number): Alive => alive(1, 1, { versions: { min: 2, max: 3, current } });

it.each<[string, number, number, (value: number) => PacketMessage]>([
  ["alive: invalid incarnation 4294967295", incarnationMax, incarnationMax + 1, (value) => alive(1, value)],
  [
    "alive: 513 bytes of metadata; the maximum is 512",
    512,
    513,
    (length) => alive(1, 1, { metadata: new Uint8Array(length) }),
  ],
  ["alive: protocol version 1 is not within 2 to 3", 2, 1, withVersion],
  ["alive: protocol version 4 is not within 2 to 3", 3, 4, withVersion],
  ["alive: invalid port 0", 1, 0, (port) => alive(1, 1, { address: `10.0.0.1:${port}` })],
  ["alive: invalid characters in a name", 64, 65, (length) => alive(1, 1, { name: "n".repeat(length) })],
  ["loads: invalid load level 8", 7, 8, (level) => ({ kind: "loads", reports: [{ ...report, level }] })],
  ["loads: 33 loads; the maximum is 32", 32, 33, (count) => ({ kind: "loads", reports: Array(count).fill(report) })],
])("a packet is refused for %s (M8)", (error, allowed, refused, messageOf) => {
  expect([allowed, refused].map((value) => errorOf(decodePacket(encodePacket([messageOf(value)]))))).toEqual([
    undefined,
    `message 1, ${error}`,
  ]);
});

it.each([
  ["message 1, ack: 1 bytes too many", [1, 0, 6, 3, 0, 0, 0, 1, 9]],
  ["message 1, ack: ends 3 bytes too early", [1, 0, 2, 3, 0]],
  ["message 1, indirect-ping: invalid flag 2", [1, 0, 15, 2, 0, 0, 0, 1, 1, 97, 4, 10, 0, 0, 1, 0, 1, 2]],
  ["message 1, indirect-ping: invalid address of 3 bytes", [1, 0, 14, 2, 0, 0, 0, 1, 1, 97, 3, 10, 0, 0, 0, 1, 1]],
  ["packet: ends 4 bytes too early", [1, 0, 5, 3]],
  ["packet: 1 bytes too many", [0, 0]],
])("bytes are refused with the reason %s (M8)", (error, bytes) => {
  expect(errorOf(decodePacket(Uint8Array.from(bytes)))).toBe(error);
});

it("a packet has at most 255 messages", () => {
  const acks = (count: number): Ack[] => Array(count).fill({ kind: "ack", sequence: 1 });
  expect(decodePacket(encodePacket(acks(255))).ok).toBe(true);
  expect(() => encodePacket(acks(256))).toThrow("the maximum is 255");
});

const reply = (...buckets: number[]): Buffer => encodeStreamMessage({ kind: "sync-reply", buckets, entries: [] });

it.each<[string, () => Uint8Array]>([
  ["invalid bucket 64", () => reply(0, 63, 64)],
  ["invalid bucket 5", () => reply(5, 5)],
  ["1 bytes too many", () => Uint8Array.of(...reply(), 0)],
  [
    "expected 64 digests, found 1",
    () => encodeStreamMessage({ kind: "sync-request", digests: [1], held: undefined, self: entry }),
  ],
  ["invalid state 4", () => encodeStreamMessage({ kind: "sync-finish", entries: [entry] }).with(-10, 4)],
  ["16385 members", () => Uint8Array.of(5, 64, 1)],
  ["too early", () => Uint8Array.of(5, 64, 0)],
  ["unknown kind of stream message: 6", () => Uint8Array.of(6)],
])("a stream's message is refused for %s (M8)", (error, bytes) => {
  expect(errorOf(decodeStreamMessage(bytes()))).toContain(error);
});

it("a writer grows beyond its first capacity", () => {
  const writer = new ByteWriter(1);
  for (const text of ["a".repeat(10), "b".repeat(99)]) writer.bytes(Buffer.from(text));
  expect(writer.done().toString()).toBe("a".repeat(10) + "b".repeat(99));
});

describe("metadata", () => {
  const plain: MemberMetadata = { roles: ["agent"], services: {}, labels: {}, hosting: "closed" };
  const passed = (metadata: MemberMetadata) => {
    const encoded = encodeMetadata(metadata);
    return encoded.ok ? decodeMetadata(encoded.bytes) : encoded.message;
  };

  it.each([
    {},
    { isApplicationLoad: true },
    { trouble: "t".repeat(128) },
    { trouble: "full", isApplicationLoad: true },
  ])("keep their optional fields, case %#", (more) => {
    expect(passed({ ...plain, release: "1", ...more })).toEqual({ ...plain, release: "1", ...more });
  });

  it("give up first the start of the trouble, then the trouble, and then the release", () => {
    const [a, trouble] = ["x".repeat(128), `${"t".repeat(200)}end`];
    const kept = Array.from({ length: 130 }, (_, length) => {
      const got = passed({ ...plain, release: "1", trouble, labels: { a, b: a, c: a, d: "x".repeat(length) } });
      return typeof got === "string" ? got.split(": ").at(-1) : (got.trouble ?? got.release ?? got.hosting);
    });
    expect([...new Set(kept)]).toEqual([
      `…${trouble.slice(-63)}`,
      `…${trouble.slice(-31)}`,
      "1",
      "closed",
      "shorten labels or addresses",
      "shorten it",
    ]);
  });

  it.each([
    [[2, [0], { a: "b" }]],
    [[1, 0, null, "text"]],
    [[1, [], { a: [], b: "x".repeat(129), ["k".repeat(129)]: "" }]],
  ])("of a wrong form count as empty, case %#", (value) => {
    expect(decodeMetadata(Buffer.from(JSON.stringify(value)))).toEqual({ roles: [], services: {}, labels: {} });
  });
});
