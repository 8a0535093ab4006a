/** Remaps for tests: a new one, one that is draining, and ended ones. Together they use every field. */

import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import { parseIpAddress } from "../../../../src/core/flow/address.ts";

export function ip(text: string) {
  const address = parseIpAddress(text);
  if (address === undefined) throw new Error(`not an address: ${text}`);
  return address;
}

export const startMs = Date.UTC(2030, 0, 2, 3, 4, 5);

export const freshRemap: Remap = {
  id: "r1",
  address: ip("203.0.113.10"),
  source: "vm-a",
  sourcePrivate: ip("10.77.0.11"),
  target: "vm-b",
  targetPrivate: ip("10.77.0.12"),
  generation: 2n,
  phase: "preparing",
  requestedBy: "root@here",
  phaseAtMs: { preparing: startMs },
  policy: defaultPolicy,
  flows: { atSwitch: 0, remaining: 0, closed: 0, superseded: 0, cut: 0, lost: 0, newAtTarget: 0 },
  followed: { packets: 0n, bytes: 0n },
  waitingFor: [],
};

export const drainingRemap: Remap = {
  ...freshRemap,
  phase: "draining",
  phaseAtMs: { preparing: startMs, arming: startMs + 400, switching: startMs + 520, draining: startMs + 543 },
  policy: { ...defaultPolicy, deadlineMs: 1_800_000 },
  channel: { kind: "direct", mtu: 1500, provenMtu: 1500 },
  flows: { atSwitch: 200, remaining: 57, closed: 141, superseded: 2, cut: 0, lost: 0, newAtTarget: 1_204 },
  followed: { packets: 34_123n, bytes: 1_200_000_000n },
  switchMs: 12.34,
  longestSilenceMs: 4,
};

export const cutRemap: Remap = {
  ...drainingRemap,
  phase: "completed",
  outcome: "cut",
  phaseAtMs: { ...drainingRemap.phaseAtMs, finalizing: startMs + 60_000, completed: startMs + 60_100 },
  flows: { ...drainingRemap.flows, remaining: 0, cut: 57 },
  waitingFor: [{ node: "gw1", sinceMs: startMs, what: "its acknowledgement" }],
  error: { code: "NODE_TIMEOUT", message: "gw1 is silent" },
  offline: { outcome: "timed-out", message: "not done within 60000 ms, ended by SIGTERM" },
  remarks: ["3 of the connections can't be reset"],
};

export const abortedRemap: Remap = {
  ...freshRemap,
  phase: "aborted",
  outcome: "aborted",
  phaseAtMs: { preparing: startMs, aborting: startMs + 1_000, aborted: startMs + 1_500 },
  error: { code: "CHANNEL_UNPROVEN", message: "no proof came back: check the firewall between vm-a and vm-b" },
};

export const gradualRemap: Remap = {
  ...drainingRemap,
  policy: {
    ...defaultPolicy,
    checks: ["tcp:5432", "primary"],
    onFailure: "return",
    sharePercent: 0,
    rampMs: 600_000,
    cutOverMs: 30_000,
    closeIdleMs: 300_000,
  },
  warnings: ["vm-a has clients at tcp/8080, but nothing listens there at vm-b"],
  checks: [{ check: "primary", passing: false, message: "the command exited with code 1" }],
  rampToPercent: 0,
  sides: { source: { accepted: 1_804, refused: 0, resets: 2 }, target: { accepted: 196, refused: 1, resets: 41 } },
  busy: {
    ports: [{ name: "tcp/1883", flows: 57 }],
    networks: [{ name: "198.51.100.0/24", flows: 57 }],
    ages: [{ name: "over 1d", flows: 57 }],
  },
  estimate: { endsAtMs: startMs + 90_000 },
  companions: ["r2"],
  failover: "vm-a does not answer gw1",
};
