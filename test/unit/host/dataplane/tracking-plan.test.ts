import { describe, expect, it } from "vitest";
import type { Port } from "../../../../src/core/flow/port.ts";
import { planTracking, type TrackingFacts } from "../../../../src/host/dataplane/agent/tracking-plan.ts";

const ports = ["udp/443" as Port];
const none = { isMoving: false, isContinuous: false, isShared: false, isPaused: false, isCrowded: false };
const plan = (facts: Partial<TrackingFacts>) => planTracking({ ...none, ports, entriesMax: 262_144, ...facts });

describe("the plan for connection tracking (D41, D42)", () => {
  it("tracks only the named ports on demand, and nothing in a pause", () => {
    expect(plan({})).toEqual({ trackedAtRest: ports, sysctls: [] });
    expect(plan({ isContinuous: true, isPaused: true })).toEqual({ trackedAtRest: [], sysctls: [] });
  });

  it.each([
    [1_024, "1"],
    [262_144, "3"],
    [8_000_000, "10"],
  ])("lets ended connections stay in a table of %i entries for %s s", (entriesMax, seconds) => {
    expect(plan({ isContinuous: true, entriesMax }).sysctls.map(({ value }) => value)).toEqual([seconds, seconds]);
  });

  it("never pauses a remap, and shortens the timeout of UDP instead", () => {
    const { trackedAtRest, sysctls } = plan({ isMoving: true, isPaused: true, isCrowded: true });
    expect(trackedAtRest).toBeUndefined();
    expect(sysctls.at(-1)?.path).toMatch(/udp_timeout$/);
  });

  it("leaves a table that other programs use as it is", () => {
    expect(plan({ isShared: true, isContinuous: true, isPaused: true })).toEqual({ sysctls: [] });
  });
});
