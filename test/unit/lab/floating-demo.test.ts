import { describe, expect, it } from "vitest";
import { faultsOf, type MoveOutcome, moves, type Outcome } from "../../../services/lab/demo/floating/outcome.ts";
import { comparisonLines } from "../../../services/lab/demo/floating/text.ts";
import { plain } from "../../../services/lab/demo/text.ts";
import type { DatagramSummary, KindSummary } from "../../../services/lab/traffic/protocol.ts";

const [move] = moves;
const measured = { group: "lb1", kind: "echo", count: 10, messages: 0, bytes: 0, longestSilenceMs: 0 } as const;

function outcome(tcp: Partial<KindSummary> = {}, udp: Partial<DatagramSummary> = {}): Outcome {
  const only: MoveOutcome = {
    move,
    kinds: [{ ...measured, states: { closed: 10 }, servers: { lb1: 10 }, failures: {}, ...tcp }],
    datagrams: { flows: 2, sent: 200, foreign: 0, lostAtMs: [], servers: { lb1: 2 }, ...udp },
  };
  return { moves: [only], visits: [{ atMs: 0, tookMs: 1, server: "lb1" }] };
}

const alone = outcome({ states: { failed: 10 }, failures: { reset: 10 } });

describe("the demo with keepalived", () => {
  it("passes if baton keeps what keepalived alone breaks, also with a lost datagram", () => {
    expect(faultsOf(alone, outcome({}, { lostAtMs: [1] }))).toEqual([]);
  });

  it.each([
    ["1 of 10 TCP connections broke (reset)", outcome({ states: { closed: 9, failed: 1 }, failures: { reset: 1 } })],
    ["10 of 10 TCP connections broke (wrong server)", outcome({ servers: { lb2: 10 } })],
    ["1 of 2 UDP flows changed their server", outcome({}, { servers: { lb1: 1, "lb1, lb2": 1 } })],
    ["3 of 200 datagrams got no answer", outcome({}, { lostAtMs: [1, 2, 3] })],
    ["1 of 1 short connections failed", { ...outcome(), visits: [{ atMs: 0, tookMs: 1, failure: "ECONNRESET" }] }],
  ])("fails if, with baton, %s", (fault, withBaton) => {
    const faults = faultsOf(alone, withBaton);
    expect(faults).toEqual([expect.stringContaining(fault)]);
    expect(comparisonLines(alone, withBaton, faults, plain).slice(-2)).toEqual(["FAILED:", `  ${faults[0]}`]);
  });

  it("fails if nothing breaks without baton", () => {
    expect(faultsOf(outcome(), outcome())).toEqual([expect.stringContaining("the comparison shows nothing")]);
  });
});
