/** When the agent takes connection events, and what it does with the entries of open connections. */
import { pino } from "pino";
import { describe, expect, it } from "vitest";
import { pauseMs, Tracking } from "../../../src/agent/flows/tracking.ts";
import { createFlowScope } from "../../../src/core/flow/observe.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import { entryOfSocket } from "../../../src/core/flow/socket-entries.ts";
import { type AgentState, isAtRest } from "../../../src/core/node/state.ts";
import { planTracking, type TrackingKind, type TrackingPlan } from "../../../src/host/dataplane/agent/tracking-plan.ts";
import { agentState, ip, plain } from "../host/dataplane/agent-states.ts";

const stateWith = (...drains: boolean[]) =>
  agentState(
    drains.map((watchDrain) => ({ ...plain, private: ip("10.77.0.11"), watchDrain })),
    [],
  );
const [atRest, moving] = [stateWith(false), stateWith(true)];

function start(kind: TrackingKind, { count = 0, sockets = 10, isShared = false } = {}) {
  const kernel = { count, max: 100, nowMs: 0, calls: [] as string[] };
  const host = {
    isShared,
    isPaused: false,
    isCrowded: false,
    isGuarded: false,
    plan: (state: AgentState | undefined): TrackingPlan =>
      planTracking({
        ...host,
        isMoving: state !== undefined && !isAtRest(state),
        isContinuous: kind === "always",
        ports: [],
        entriesMax: 100,
      }),
  };
  const noting = (call: string) => async () => void kernel.calls.push(call);
  const tracking = new Tracking({
    kind,
    ports: [],
    watchMs: 1_000,
    host,
    retrack() {},
    subscribe: () => new DisposableStack(),
    catchUp: noting("snapshot"),
    enterOpen: noting("enter"),
    forgetOpen: noting("forget"),
    usage: () => ({ count: kernel.count, max: kernel.max }),
    countSockets: () => sockets,
    servedPorts: () => ["udp/443" as Port],
    clock: { monotonicMs: () => kernel.nowMs },
    log: pino({ enabled: false }),
  });
  return { tracking, kernel };
}

describe("tracking on demand (D42)", () => {
  it("enters the open connections once for each remap, before its snapshot, and forgets them afterwards", () => {
    const { tracking, kernel } = start("on-demand");
    for (const state of [atRest, moving, moving, atRest, moving]) tracking.sync(state);
    expect(kernel.calls).toEqual(["forget", "enter", "snapshot", "forget", "enter", "snapshot"]);
  });

  it("reports its UDP ports as unwatched until the time of watching has passed", () => {
    const { tracking, kernel } = start("on-demand");
    tracking.sync(atRest);
    expect(tracking.report).toMatchObject({ bySnapshot: true, unwatchedPorts: ["udp/443"] });
    tracking.sync(moving);
    expect(tracking.report).toMatchObject({ bySnapshot: false, unwatchedPorts: ["udp/443"] });
    kernel.nowMs += 1_000;
    expect(tracking.report).toBeUndefined();
  });

  it("refuses a remap whose connections don't fit into the table", () => {
    const { tracking } = start("on-demand", { sockets: 76 });
    tracking.sync(atRest);
    expect([atRest, moving].map((state) => tracking.refusal(state)?.code)).toEqual([undefined, "LIMIT_EXCEEDED"]);
  });
});

describe("continuous tracking (D41)", () => {
  it.each([
    ["enters open connections if nothing was tracked before", {}, ["enter"]],
    ["enters none after a restart", { count: 5 }, []],
    ["enters none that would fill the table", { sockets: 76 }, []],
    ["enters none into a table that other programs use", { isShared: true }, []],
  ])("%s", (_, host, calls) => {
    const { tracking, kernel } = start("always", host);
    for (const state of [stateWith(), atRest, moving]) tracking.sync(state);
    expect(kernel.calls).toEqual(calls);
  });

  it("pauses while the table is nearly full, and then catches up", () => {
    const { tracking, kernel } = start("always", { count: 76 });
    tracking.sync(atRest);
    tracking.tick();
    expect(tracking).toMatchObject({ isOn: false, pauses: 1, troubles: [expect.stringContaining("76 of 100")] });
    Object.assign(kernel, { count: 0, nowMs: pauseMs });
    tracking.tick();
    expect(tracking).toMatchObject({ isOn: true, troubles: [] });
    expect(kernel.calls).toEqual(["forget", "enter", "snapshot"]);
  });

  it("stays paused while the open connections don't fit, and reports the size that they need", () => {
    const { tracking, kernel } = start("always", { count: 80, sockets: 120 });
    tracking.sync(atRest);
    tracking.tick();
    Object.assign(kernel, { count: 0, nowMs: 10 * pauseMs });
    tracking.tick();
    expect(tracking).toMatchObject({ isOn: false, pauses: 1, report: { neededEntries: 256 } });
    kernel.max = 256;
    tracking.tick();
    expect(kernel.calls).toEqual(["forget", "enter", "snapshot"]);
    expect(tracking.report?.neededEntries).toBeUndefined();
  });
});

describe("the entry of a socket", () => {
  const [local, remote] = [ip("10.77.0.11"), ip("198.51.100.2")];
  const flowScope = createFlowScope(new Map([[local, { address: ip("203.0.113.10"), generation: 1n }]]), []);
  const socket = { local, localPort: 443, remote, remotePort: 40_000, state: "ESTABLISHED" } as const;

  it("begins at the peer if the port has a listener, and otherwise at this host", () => {
    const fromPeer = { source: remote, sourcePort: 40_000, destination: local, destinationPort: 443 };
    expect(entryOfSocket(socket, flowScope, new Set([443]))?.original).toEqual(fromPeer);
    expect(entryOfSocket(socket, flowScope, new Set())?.reply).toEqual(fromPeer);
  });

  it("exists only for open flows", () => {
    for (const change of [{ state: "TIME_WAIT" as const }, { remote: ip("127.0.0.1") }, { local: ip("10.77.0.12") }])
      expect(entryOfSocket({ ...socket, ...change }, flowScope, new Set())).toBeUndefined();
  });
});
