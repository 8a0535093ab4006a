import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { announcements, type Frame } from "../../../../src/host/dataplane/packets/announcement.ts";
import { questionFrame, readSighting } from "../../../../src/host/dataplane/packets/neighbour-question.ts";

const from = "02:00:00:00:00:0b";
const claim = { holds: false, rank: { generation: 2n ** 63n - 1n, takeovers: 300 } };
const onWire = ({ destination, etherType, payload }: Frame): Uint8Array =>
  Uint8Array.of(...destination, 2, 0, 0, 0, 0, 11, etherType >> 8, etherType & 0xff, ...payload);

describe.each([
  ["10.0.1.100", "10.0.1.11"],
  ["fd77::100", "fd77::11"],
] as [IpAddress, IpAddress][])("frames about %s", (address, hostAddress) => {
  it("carry a claim, and say nothing about the address if they are cut short", () => {
    const frame = onWire(questionFrame({ address, hostAddress, claim }, from));
    expect(readSighting(frame)).toEqual({ address, from, ...claim });
    for (const length of frame.keys()) expect(readSighting(frame.subarray(0, length))?.address).not.toBe(address);
  });

  it("name the claimant after the claim, where version 0.4.0 reads nothing", () => {
    const named = { ...claim, claimant: 0xfedc_0001 };
    const frame = onWire(questionFrame({ address, hostAddress, claim: named }, from));
    expect(readSighting(frame)).toEqual({ address, from, ...named });
    expect(readSighting(frame.subarray(0, -1))).toEqual({ address, from, ...claim });
  });

  it("show a holder if they announce, and not if they only ask", () => {
    for (const frame of announcements(address, from))
      expect(readSighting(onWire(frame))).toEqual({ address, from, holds: true });
    expect(readSighting(onWire(questionFrame({ address, hostAddress }, from)))?.address).not.toBe(address);
  });
});
