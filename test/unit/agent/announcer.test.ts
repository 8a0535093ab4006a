import pino from "pino";
import { expect, test } from "vitest";
import { Announcer } from "../../../src/agent/edges/announcer.ts";
import type { AgentAddress } from "../../../src/core/node/state.ts";
import type { NetworkDevice } from "../../../src/host/kernel/devices/device.ts";
import { follow, ip, plain, states } from "../host/dataplane/agent-states.ts";

const hostAddress = ip("10.77.0.11");
const addresses: NetworkDevice["addresses"] = [{ address: hostAddress, prefixLength: 24 }];
const device = { name: "eth0", index: 2, up: true, linkAddress: "02:00:00:00:00:01", addresses } as NetworkDevice;

/** The seconds in which a holder announces its address, while it follows an earlier holder. */
function announced(armedFrom: number, armedUntil: number): number[] {
  const seconds = new Set<number>();
  let second = 0;
  using announcer = new Announcer({
    socket: { send: () => void seconds.add(second) },
    devices: () => [device],
    askForRival: () => undefined,
    clock: { monotonicMs: () => 1_000 * second, after: () => expect.unreachable() },
    log: pino({ level: "silent" }),
  });
  for (; second < 20; second++) {
    const egress: AgentAddress["egress"] =
      second >= armedFrom && second < armedUntil ? { kind: "armed", link: 6 } : { kind: "normal" };
    const onHost = { hostAddress, announce: "lan" } as const;
    announcer.sync({
      ...states.targetArmed,
      addresses: [{ ...plain, private: plain.address, follows: [follow], onHost, egress }],
    });
  }
  return [...seconds];
}

test("an armed source repeats no announcement for ten seconds", () => {
  expect(announced(7, Infinity)).toEqual([0, 1, 2, 3, 5, 6, 17, 18, 19]);
});

test("a source announces again as soon as its remap is aborted", () => {
  expect(announced(7, 15)).toEqual([0, 1, 2, 3, 5, 6, 15, 16, 17, 18, 19]);
});

test("a new holder announces once, even if it is already armed", () => {
  expect(announced(0, Infinity).slice(0, 2)).toEqual([0, 10]);
});
