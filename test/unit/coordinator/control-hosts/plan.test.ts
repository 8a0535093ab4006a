import { describe, expect, it } from "vitest";
import { admissionOf } from "../../../../src/coordinator/control-hosts/admission.ts";
import { changeText } from "../../../../src/coordinator/control-hosts/change-text.ts";
import {
  type ControlPlan,
  dueMove,
  haveMajority,
  moveRetryMs,
  natsEndpoints,
  releasedHost,
  serverOf,
  storeHosts,
} from "../../../../src/coordinator/control-hosts/plan.ts";
import {
  afterCancelledMove,
  afterFailedRestore,
  afterMove,
  founded,
  withHost,
  withLeaving,
  withMove,
  withoutFault,
  withoutHost,
} from "../../../../src/coordinator/control-hosts/plan-changes.ts";

const nowMs = 1_800_000_000_000;

function host(name: string, address = `10.0.0.${name.slice(1)}`) {
  const endpoints = { coordinator: `${address}:7400`, nats: `${address}:4222`, seeds: [] };
  return {
    name,
    address,
    coordinator: `${name}-coordinator`,
    endpoints,
    routeCertificate: name,
    storeKey: `store-${name}`,
    systemKey: `system-${name}`,
  };
}

function taken(result: ReturnType<typeof withHost>): ControlPlan {
  if (!result.ok) throw new Error(result.error.message);
  return result.value;
}

function present<T>(value: T | undefined): T {
  if (value === undefined) throw new Error("expected a value");
  return value;
}

/** What the keepers do with a plan when nothing fails. */
function settled(plan: ControlPlan): ControlPlan {
  const released = releasedHost(plan);
  if (released !== undefined) return settled(withoutHost(plan, released.name));
  const move = dueMove(plan, nowMs);
  return move === undefined ? plan : settled(afterMove(withMove(plan, move), move));
}

const add = (plan: ControlPlan, name: string) => taken(withHost(plan, host(name)));
const remove = (plan: ControlPlan, name: string, ...silent: string[]) => taken(withLeaving(plan, name, silent));
const holders = (plan: ControlPlan) => storeHosts(plan).map(({ name }) => name);
const open = (plan: ControlPlan) => plan.hosts.filter((each) => serverOf(plan, each)?.isOpen).map(({ name }) => name);
const refusal = (result: ReturnType<typeof withHost>) => (result.ok ? "accepted" : result.error.message);

const one = founded(host("c1"), undefined, nowMs);
const two = settled(add(one, "c2"));
const three = settled(add(two, "c3"));
const four = settled(add(three, "c4"));

describe("the plan of the control hosts", () => {
  it("keeps the store on one server until there are three hosts (C1)", () => {
    expect([one, two, three, four].map(holders)).toEqual([
      ["c1"],
      ["c1"],
      ["c1", "c2", "c3"],
      ["c1", "c2", "c3", "c4"],
    ]);
    expect([one, two, three, four].map(open)).toEqual([one, two, three, four].map(holders));
    expect(four.store).toEqual(three.store);
  });

  it("lets the waiting servers run the generation that the store moves to, so that they need no restart", () => {
    expect(two.hosts.map((each) => serverOf(two, each)?.generation)).toEqual([0, three.store.generation]);
  });

  it("closes every server during a move (C2)", () => {
    const waiting = add(two, "c3");
    const moving = withMove(waiting, present(dueMove(waiting, nowMs)));
    expect(open(moving)).toEqual([]);
    expect(refusal(withHost(moving, host("c4")))).toContain("c1 is moving the store");
    expect(refusal(withLeaving(moving, "c2", []))).toContain("c1 is moving the store");
  });

  it("names the next servers to clients before the move, and no waiting one earlier", () => {
    expect(natsEndpoints(two)).toEqual(["10.0.0.1:4222"]);
    expect(natsEndpoints(add(two, "c3"))).toHaveLength(3);
    expect(natsEndpoints(remove(two, "c1"))).toEqual(["10.0.0.1:4222", "10.0.0.2:4222"]);
  });

  it.each([
    ["one of four", four, "c1", ["c2", "c3", "c4"]],
    ["one of three", three, "c1", ["c2"]],
    ["the waiting one of two", two, "c2", ["c1"]],
    ["the one of two that has the store", two, "c1", ["c2"]],
  ])("removes %s", (_what, plan, name, expected) => {
    const after = settled(remove(plan, name));
    expect(holders(after)).toEqual(expected);
    expect(after.hosts.map((each) => each.name)).not.toContain(name);
  });

  it("takes a leaving host out of the routes and the keys at once (C3)", () => {
    const leaving = remove(four, "c1");
    const setting = present(serverOf(leaving, present(leaving.hosts[1])));
    expect(setting.peers?.map(({ name }) => name)).toEqual(["c2", "c3", "c4"]);
    expect(JSON.stringify(admissionOf(leaving, setting))).not.toContain("c1");
  });

  it("refuses a removal that would leave the store without a majority (C4)", () => {
    expect(refusal(withLeaving(three, "c1", ["c3"]))).toBe(
      "the store needs c1 while c3 does not answer: start or remove c3 first",
    );
    expect(refusal(withLeaving(three, "c3", ["c3"]))).toBe("accepted");
    expect(refusal(withLeaving(two, "c1", ["c2"]))).toContain("the store needs c1");
    expect(refusal(withLeaving(one, "c1", []))).toContain("c1 is the only control host");
    const leaving = remove(three, "c1");
    for (const plan of [leaving, withoutHost(leaving, "c1")])
      expect(refusal(withLeaving(plan, "c2", []))).toContain("has not ended");
  });

  it("keeps the store's host if the one that was to take over dies", () => {
    expect(holders(settled(remove(remove(two, "c1"), "c2", "c2")))).toEqual(["c1"]);
  });

  it("refuses a name or an address twice, and an eighth host", () => {
    expect(refusal(withHost(two, host("c2", "10.0.0.9")))).toContain("baton nodes remove c2");
    expect(refusal(withHost(two, host("c9", "10.0.0.2")))).toContain("c2 has the address 10.0.0.2");
    expect(refusal(withHost(["c5", "c6", "c7"].reduce(add, four), host("c8")))).toContain("at most 7");
  });

  it("gives the server of a host that joins again another name", () => {
    expect(add(settled(remove(four, "c1")), "c1").hosts.at(-1)?.server).toBe("c1_2");
  });

  it("opens the old store after a cancelled move, says why, and tries again later", () => {
    const waiting = add(two, "c3");
    const cancelled = afterCancelledMove(
      withMove(waiting, present(dueMove(waiting, nowMs))),
      "the disk is full",
      nowMs,
    );
    expect(open(cancelled)).toEqual(["c1"]);
    expect(changeText(cancelled, { isRestoring: false, waitingFor: undefined })).toBe(
      "the store has not moved to the cluster of all control hosts (the disk is full); c1 tries again at 08:00:10 UTC, or at once after  baton nodes retry",
    );
    expect(dueMove(cancelled, nowMs + 9_999)).toBeUndefined();
    expect(dueMove(cancelled, nowMs + 10_000)).toBeDefined();
    expect(dueMove(withoutFault(cancelled), nowMs)).toBeDefined();
    let plan = cancelled;
    for (const seconds of [20, 40, 80, 160, 320, 600, 600]) {
      const move = present(dueMove(plan, nowMs + moveRetryMs(plan)));
      plan = afterFailedRestore(afterMove(withMove(plan, move), move), "c1", "no room", nowMs);
      expect(moveRetryMs(plan)).toBe(seconds * 1_000);
    }
  });

  it("uses new directories everywhere after the cluster has not taken the store", () => {
    const failed = afterFailedRestore(three, "c1", "no room", nowMs);
    expect(open(failed)).toEqual(["c1"]);
    for (const each of failed.hosts) expect(serverOf(failed, each)?.generation).toBeGreaterThan(three.store.generation);
  });

  it("lets a restored host replace the lost one, with a number above the plans of hosts that are off", () => {
    const restored = { ...host("c1"), routeCertificate: "new" };
    expect(founded(restored, two, nowMs).hosts.map(({ routeCertificate }) => routeCertificate)).toEqual(["new", "c2"]);
    expect(founded(restored, three, nowMs).hosts).toHaveLength(1);
    expect(founded(restored, undefined, nowMs + 60_000).number).toBeGreaterThan(four.number);
  });
});

it("counts only the servers with the store towards a majority (B13)", () => {
  const have = (plan: ControlPlan, ...names: string[]) =>
    haveMajority(
      plan,
      names.map((name) => `${name}-coordinator`),
    );
  expect([have(three, "c2", "c3"), have(three, "c2", "c9"), have(two, "c2")]).toEqual([true, false, false]);
  expect([have(four, "c2", "c3", "c4"), have(four, "c2", "c3")]).toEqual([true, false]);
});
