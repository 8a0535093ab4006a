import { describe, expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { intervalMsFor } from "../../../services/lab/demo/pace.ts";
import { connectionSets, type DemoState, type FamilyState, faultsOf } from "../../../services/lab/demo/state.ts";
import { coloured, liveLines, plain, progressLine, reportLines } from "../../../services/lab/demo/text.ts";
import type { KindSummary, Visit } from "../../../services/lab/traffic/protocol.ts";

function kind(group: string, server: string, change: Partial<KindSummary> = {}): KindSummary {
  const seen = { count: 40, states: { closed: 40 }, servers: { [server]: 40 }, failures: {} };
  return { group, kind: "push", ...seen, messages: 8_000, bytes: 40_000, longestSilenceMs: 12.4, ...change };
}

function visit(atMs: number, server: string | undefined): Visit {
  return server === undefined ? { atMs, tookMs: 2, failure: "ECONNRESET" } : { atMs, tookMs: 2, server };
}

const remap: RemapJson = {
  id: "r-1",
  address: "203.0.113.10",
  source: "vm-a",
  sourcePrivate: "10.77.0.11",
  target: "vm-b",
  targetPrivate: "10.77.0.112",
  generation: 2,
  phase: "completed",
  outcome: "completed",
  phaseAt: {
    preparing: "2026-01-01T00:00:00.000Z",
    arming: "2026-01-01T00:00:00.250Z",
    switching: "2026-01-01T00:00:00.300Z",
    draining: "2026-01-01T00:00:00.400Z",
    finalizing: "2026-01-01T00:00:09.400Z",
    completed: "2026-01-01T00:00:09.500Z",
  },
  channel: { kind: "direct", mtu: 1500, provenMtu: 1500 },
  flows: { atSwitch: 112, remaining: 0, closed: 112, superseded: 0, cut: 0, lost: 0, newAtTarget: 90 },
  followed: { packets: 120_000, bytes: 90_000_000 },
  switchMs: 9,
  waitingFor: [],
};

const ipv4: FamilyState = {
  address: remap.address,
  kinds: [kind("before", "vm-a"), kind("after", "vm-b")],
  visits: [visit(3, "vm-b"), visit(1, "vm-a"), visit(2, "vm-a")],
  remap,
};

type Change = Partial<FamilyState> & Pick<DemoState, "card">;

/** The change is that of the IPv6 address. */
function stateWith({ card = { privateSource: 0, resets: 0 }, ...change }: Change): DemoState {
  return { elapsedMs: 12_340, families: [ipv4, { ...ipv4, address: "2001:db8:f::10", ...change }], card };
}

const good = stateWith({});

describe("the demo's checks", () => {
  it("find no fault if every connection was closed normally and served by the right instance", () => {
    expect(faultsOf(good)).toEqual([]);
  });

  it.each<[string, Change, string]>([
    [
      "a connection that broke",
      { kinds: [kind("before", "vm-a", { states: { closed: 39, failed: 1 }, failures: { reset: 1 } })] },
      "1 failed: reset",
    ],
    [
      "a connection that has not ended",
      { kinds: [kind("before", "vm-a", { states: { open: 40 } })] },
      "not all were closed normally",
    ],
    ["an old connection at the new server", { kinds: [kind("before", "vm-b")] }, "not all were served by vm-a"],
    ["a new connection at the old server", { kinds: [kind("after", "vm-a")] }, "not all were served by vm-b"],
    ["a short connection that failed", { visits: [...ipv4.visits, visit(9, undefined)] }, "ECONNRESET"],
    ["new connections that never reach the target", { visits: [visit(1, "vm-a")] }, "no connection reached vm-b"],
    [
      "a new connection that reaches the old server again",
      { visits: [...ipv4.visits, visit(9, "vm-a")] },
      "1 reached vm-a after",
    ],
    ["a private source at the client", { card: { privateSource: 1, resets: 0 } }, "1 packets with a private source"],
    ["a reset at the client", { card: { privateSource: 0, resets: 2 } }, "2 resets"],
    [
      "a remap that was aborted",
      { remap: { ...remap, phase: "aborted", outcome: "aborted", error: { code: "NODE_TIMEOUT", message: "no ack" } } },
      "IPv6: the remap is aborted: no ack",
    ],
  ])("report %s", (_what, change, expected) => {
    expect(faultsOf(stateWith(change)).join("\n")).toContain(expected);
  });
});

describe("the demo's report", () => {
  const lines = reportLines(good, [], plain);

  it("shows which server each kind of connection reached, and what baton measured", () => {
    const text = lines.join("\n");
    expect(text).toMatch(/TCP push +before( +vm-a +40 +0 +40.0 kB +12 ms){2}/);
    expect(text).toMatch(/TCP push +after +vm-b +40/);
    expect(text).toMatch(/short HTTP +always( +2 at vm-a, 1 at vm-b, 0 broken){2}/);
    expect(text).toContain("preparing 250 ms, arming 50 ms, switching 100 ms, draining 9.0 s, finalizing 100 ms");
    expect(text).toContain("direct, tested with packets of 1500 bytes");
    expect(text).toContain("PASSED: every connection");
  });

  it("shows FAILED and the reasons if something broke", () => {
    const text = reportLines(good, ["1 failed: reset"], plain).join("\n");
    expect(text).toContain("FAILED\n  1 failed: reset");
    expect(text).not.toContain("PASSED");
  });

  it("fits a terminal of 120 columns", () => {
    for (const line of [...lines, ...liveLines(good, plain)]) expect(line.length).toBeLessThanOrEqual(120);
  });

  it("has the same text with and without colours", () => {
    const esc = String.fromCharCode(27);
    const bare = (line: string) => line.replaceAll(new RegExp(`${esc}\\[\\d+m`, "g"), "");
    expect(reportLines(good, [], coloured).map(bare)).toEqual(lines);
  });

  it("has one line for each milestone if the output cannot be redrawn", () => {
    expect(progressLine(stateWith({ kinds: [kind("before", "vm-a", { states: { open: 38, failed: 2 } })] }))).toBe(
      "12.3 s  IPv4 completed  IPv6 completed   |  old 38 open at vm-a, 2 broken  |  new 0 open at vm-b  |  short HTTP 4 vm-a / 2 vm-b",
    );
  });
});

it("the demo opens connections of every kind, before the switch and after it", () => {
  expect(connectionSets.map((set) => set.kind)).toEqual([
    "push",
    "websocket",
    "download",
    "upload",
    "echo",
    "udp",
    "http3",
  ]);
  expect(connectionSets.every((set) => set.before > 0 && set.after > 0)).toBe(true);
});

it.each([
  [0.09, 2, 20],
  [0.09, 1, 50],
  [0.4, 1, 200],
  [0.4, 64, 100],
  [0.2, 0, 200],
  [60, 2, 500],
])(
  "with round trips of %d ms on %d idle processors, the demo sends every %d ms",
  (roundTripMs, processors, intervalMs) => {
    expect(intervalMsFor(roundTripMs, processors)).toBe(intervalMs);
  },
);
