import { describe, expect, it } from "vitest";
import { LostFlows } from "../../../../src/core/flow/lost-flows.ts";
import { ip, keyOf, publicAddress } from "../../../support/flows.ts";
import { key, knownFlow } from "./kernel-records.ts";

const elsewhere = keyOf(9, ip("203.0.113.11"));

describe("translated connections without an entry", () => {
  it.each([
    [135, { evidence: "entry" }],
    [15, { evidence: "ipvs" }],
    [1, { evidence: "ipvs", state: "closing" }],
  ] as const)("end %i minutes after their first loss: %j", (minutes, facts) => {
    const [lost, flow, endMs] = [new LostFlows(), knownFlow(facts), 100 + minutes * 60_000];
    lost.add(key, flow, 0, 100);
    lost.add(key, flow, 0, 200);
    expect([lost.review(endMs - 1).ended, lost.review(endMs).ended, lost.size]).toEqual([[], [key], 0]);
  });

  it("cause adjoining gaps for their address, after 2 s and then each minute", () => {
    const lost = new LostFlows();
    lost.add(key, knownFlow(), 40, 100);
    lost.add(keyOf(8), knownFlow(), 50, 900);
    const gapsAt = (ms: number) => [...lost.review(ms).gaps];
    expect([2_099, 2_100].map(gapsAt)).toEqual([[], [[publicAddress, 40]]]);
    lost.add(elsewhere, knownFlow(), 62_000, 62_000);
    expect([62_099, 62_100].map(gapsAt)).toEqual([[], [[publicAddress, 2_100]]]);
  });

  it("end 10 s after a drain has first found their address empty", () => {
    const lost = new LostFlows();
    for (const each of [key, elsewhere]) lost.add(each, knownFlow(), 0, 0);
    for (const ms of [1_000, 5_000]) lost.hurry(publicAddress, ms);
    expect([10_999, 11_000, 20_000].map((ms) => lost.review(ms).ended)).toEqual([[], [key], []]);
  });

  it("cause no gap if they get a new entry soon", () => {
    const [lost, flow] = [new LostFlows(), knownFlow()];
    lost.add(key, flow, 0, 0);
    flow.changeTracking("diverged");
    expect([lost.review(2_000).gaps.size, lost.size]).toEqual([0, 0]);
  });
});
