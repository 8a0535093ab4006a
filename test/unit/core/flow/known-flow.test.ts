import { expect, it } from "vitest";
import {
  isFromListing,
  nextTracking,
  type TrackingChange,
  trackingChangeOf,
} from "../../../../src/core/flow/tracking-state.ts";
import { created, entryIn, expired, knownFlow, pickedUp } from "./kernel-records.ts";

const states = ["complete", "partial", "found", "reporting", "lost"] as const;
const after = (change: TrackingChange) => states.map((state) => nextTracking(state, change));

it("an entry that begins or ends during its connection is partial", () => {
  for (const facts of [created, expired, pickedUp])
    expect(new Set(after(trackingChangeOf(entryIn("ESTABLISHED", facts))))).toEqual(new Set(["partial"]));
});

it("an update shows that an entry exists and reports events, but never makes it complete", () => {
  expect(after(trackingChangeOf(entryIn("FIN_WAIT")))).toEqual([
    "complete",
    "partial",
    "reporting",
    "reporting",
    "partial",
  ]);
  expect(states.filter(isFromListing)).toEqual(["found", "reporting"]);
});

it("any flow can be lost, and a listing or an end changes only a lost one", () => {
  expect(new Set(after("vanished"))).toEqual(new Set(["lost"]));
  expect(after("listed")).toEqual([...states.slice(0, -1), "found"]);
  expect(after("ended")).toEqual([...states.slice(0, -1), "partial"]);
});

it("a provisional cookie shows a socket, and identifies it only once it is confirmed", () => {
  const flow = knownFlow();
  expect([flow.hasHadSocket, flow.cookie]).toEqual([false, undefined]);
  for (const cookie of [4, 5]) flow.proposeCookie(cookie);
  expect([flow.hasHadSocket, flow.cookie]).toEqual([true, undefined]);
  flow.confirmCookie();
  flow.proposeCookie(6);
  expect(flow.cookie).toBe(5);
});

it("only a reported connection has an expected end", () => {
  const flow = knownFlow();
  flow.expectEnd("cut");
  expect([flow.isReported, flow.expectedEnd]).toEqual([false, "unknown"]);
  flow.markReported();
  flow.expectEnd("cut");
  expect([flow.isReported, flow.expectedEnd]).toEqual([true, "cut"]);
});
