import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { messageBytes, packetHeadBytes, streamMessageBytes } from "../../src/cluster/gossip/size.ts";
import { decodeStreamMessage, encodeStreamMessage } from "../../src/cluster/gossip/stream-wire.ts";
import { decodePacket, encodePacket } from "../../src/cluster/gossip/wire.ts";
import { packetMessage, streamMessage } from "./gossip-messages.ts";

const canonical = <T>(value: T): unknown =>
  JSON.parse(JSON.stringify(value, (_, inner) => (inner instanceof Uint8Array ? [...inner] : inner)));

describe("the wire format of gossip", () => {
  it("decodes every packet that it encodes, whose size is exactly as calculated", async () => {
    await fc.assert(
      fc.property(fc.array(packetMessage, { maxLength: 12 }), (messages) => {
        const bytes = encodePacket(messages);
        expect(bytes.length).toBe(messages.reduce((sum, message) => sum + messageBytes(message), packetHeadBytes));
        const decoded = decodePacket(bytes);
        expect(decoded.ok && canonical(decoded.value)).toEqual(canonical(messages));
      }),
    );
  });

  it("decodes every stream message that it encodes, whose size is exactly as calculated", async () => {
    await fc.assert(
      fc.property(streamMessage, (message) => {
        const bytes = encodeStreamMessage(message);
        expect(bytes.length).toBe(streamMessageBytes(message));
        const decoded = decodeStreamMessage(bytes);
        expect(decoded.ok && canonical(decoded.value)).toEqual(canonical(message));
      }),
    );
  });

  it("returns a reason for invalid bytes, and never throws", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
        for (const decoded of [decodePacket(bytes), decodeStreamMessage(bytes)])
          if (!decoded.ok) expect(decoded.error).not.toBe("");
      }),
      { numRuns: 2_000 },
    );
  });

  it("rejects every truncated packet", async () => {
    await fc.assert(
      fc.property(fc.array(packetMessage, { minLength: 1, maxLength: 4 }), fc.nat(), (messages, cut) => {
        const bytes = encodePacket(messages);
        expect(decodePacket(bytes.subarray(0, cut % bytes.length)).ok).toBe(false);
      }),
    );
  });

  it("rejects a compound packet with a wrong number of messages, excessive lengths or trailing bytes", () => {
    const two = encodePacket([
      { kind: "ack", sequence: 7 },
      { kind: "ping", sequence: 8, target: "one" },
    ]);
    const changed = (at: number, value: number): Buffer => {
      const bytes = Buffer.from(two);
      bytes[at] = value;
      return bytes;
    };
    expect(decodePacket(two)).toMatchObject({ ok: true, value: [{ kind: "ack" }, { kind: "ping" }] });
    const invalid = {
      "a count of three for two messages": changed(0, 3),
      "the highest possible count": changed(0, 255),
      "a count of one for two messages": changed(0, 1),
      "the highest possible length of the first message": changed(1, 255),
      "a first message that overlaps the second": changed(2, (two[2] ?? 0) + 1),
      "a text longer than its message": changed(two.length - 4, 255),
      "a trailing byte": Buffer.concat([two, Buffer.alloc(1)]),
    };
    for (const [what, bytes] of Object.entries(invalid))
      expect({ what, ok: decodePacket(bytes).ok }).toEqual({ what, ok: false });
  });

  it("rejects a packet with a changed byte, or decodes it to messages that can be encoded", async () => {
    await fc.assert(
      fc.property(
        fc.array(packetMessage, { minLength: 1, maxLength: 6 }),
        fc.nat(),
        fc.nat(255),
        (messages, at, value) => {
          const bytes = encodePacket(messages);
          bytes[at % bytes.length] = value;
          const decoded = decodePacket(bytes);
          if (decoded.ok) expect(() => encodePacket(decoded.value)).not.toThrow();
        },
      ),
      { numRuns: 1_000 },
    );
  });
});
