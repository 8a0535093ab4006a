import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { ParsedTcpPacket } from "../../../src/host/dataplane/packets/packet.ts";
import type { RawSendOutcome } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { Namespace } from "./namespace.ts";

interface SeenPacket {
  group: number;
  payload: string;
  prefix: string;
  mark: number;
  inputDevice: number;
  sequence: number;
}

interface Observed {
  sent: RawSendOutcome[];
  tooLarge: RawSendOutcome;
  noRoute: RawSendOutcome;
  busy: string;
  device: number;
  whole: string;
  one: SeenPacket[];
  two: SeenPacket[];
  lostOne: number;
  parsed: Omit<ParsedTcpPacket, "payload"> & { payload: number };
  flood: { received: number; lost: number; lastSequence: number };
  reopened: string;
}

describe("raw packets and nflog", () => {
  let namespace: Namespace;
  let observed: Observed;

  beforeAll(async () => {
    namespace = new Namespace("nflog");
    namespace.ip("link set lo mtu 1500");
    observed = await namespace.script("nflog.script.ts");
  });
  afterAll(() => namespace[Symbol.dispose]());

  it("a subscriber receives exactly the bytes that the raw socket sent, with mark, prefix and device", () => {
    expect(observed.sent).toEqual([{ ok: true }, { ok: true }, { ok: true }]);
    const about = { group: 7701, prefix: "one ", mark: 0x10000, inputDevice: observed.device };
    expect(observed.one).toMatchObject([
      { ...about, payload: observed.whole, sequence: 0 },
      { ...about, sequence: 1 },
    ]);
    expect(observed.one[1]?.payload).toHaveLength(2 * 60);
    expect(observed.lostOne).toBe(0);
  });

  it("two subscribers in one process get the packets of their own groups, truncated to their own length", () => {
    expect(observed.two).toMatchObject([{ group: 7702, prefix: "two", mark: 0x20000 }]);
    expect(observed.two[0]?.payload).toBe(observed.whole.slice(0, 2 * 64));
  });

  it("a packet from the kernel is parsed, and its checksums are correct", () => {
    const { source, destination, payload, intact } = observed.parsed;
    expect({ source, destination, payload, intact }).toEqual({
      source: "198.51.100.2",
      destination: "127.0.0.1",
      payload: 1460,
      intact: true,
    });
  });

  it("a packet larger than the MTU, or without a route, is refused with the errno", () => {
    expect(observed.tooLarge).toEqual({ ok: false, errno: "EMSGSIZE" });
    expect(observed.noRoute).toEqual({ ok: false, errno: "ENETUNREACH" });
  });

  it("a group that has a subscriber can't get a second one", () => {
    expect(observed.busy).toContain("nflog group 7701: EBUSY");
  });

  it("packets that are not read in time are lost, and every loss is counted", () => {
    const { received, lost, lastSequence } = observed.flood;
    expect(lost).toBeGreaterThan(0);
    expect(received + lost).toBe(lastSequence + 1);
  });

  it("the group of a subscription that has ended can be subscribed again", () => {
    expect(observed.reopened).toBe("subscribed");
  });
});
