import { describe, expect, it } from "vitest";
import { parseRefusal } from "../../../../src/host/dataplane/packets/port-unreachable.ts";

/** "Port unreachable" of 10.77.0.11 about a datagram from 198.51.100.2, port 40000, to its port 5060. */
const refusal = Buffer.from(
  "45c00038000100004001000000000000c63364020303000000000000" +
    "4500001c0001000040110000c63364020a4d000b" +
    "9c4013c400080000",
  "hex",
);

describe("a refused datagram", () => {
  it("is identified by the quoted packet", () => {
    expect(parseRefusal(refusal)).toEqual({
      cause: "no socket",
      datagram: { source: "198.51.100.2", sourcePort: 40_000, destination: "10.77.0.11", destinationPort: 5_060 },
    });
    expect(parseRefusal(Uint8Array.from(refusal).with(21, 13))?.cause).toBe("port in use");
  });

  it("is not found in truncated packets, other ICMP errors, or errors about TCP", () => {
    for (let length = 0; length < refusal.length - 4; length++)
      expect(parseRefusal(refusal.subarray(0, length))).toBeUndefined();
    for (const [at, value] of [
      [20, 11],
      [21, 1],
      [37, 6],
      [9, 17],
    ] as const)
      expect(parseRefusal(Uint8Array.from(refusal, (byte, index) => (index === at ? value : byte)))).toBeUndefined();
  });
});
