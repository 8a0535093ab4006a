import { expect, test } from "vitest";
import { announceHeld } from "../../../src/floating/handover/announce-held.ts";
import type { NetworkDevice } from "../../../src/host/kernel/devices/device.ts";
import { ip } from "../host/dataplane/agent-states.ts";

test.each([
  [undefined, [0, 0, 0, 0, 0]],
  [2, [0, 0, 1_000, 1_000, 2_000]],
])(
  "a pair's host announces its addresses with announcementsPerSecond %s (X15)",
  async (announcementsPerSecond, expected) => {
    const held = ["10.0.1.100", "10.0.1.101", "fd77::100"].map(ip);
    const addresses: NetworkDevice["addresses"] = [ip("10.0.1.11"), ...held].map((address) => ({
      address,
      prefixLength: 24,
    }));
    const sentMs: number[] = [];
    let nowMs = 0;
    const sleep = (ms: number): Promise<void> => {
      nowMs += ms;
      return Promise.resolve();
    };
    await announceHeld(held, {
      socket: { send: () => void sentMs.push(nowMs) },
      devices: [{ index: 2, linkAddress: "02:00:00:00:00:01", addresses } as NetworkDevice],
      rates: { announcementsPerSecond },
      clock: { monotonicMs: () => nowMs, sleep },
    });
    expect(sentMs).toEqual(expected);
  },
);
