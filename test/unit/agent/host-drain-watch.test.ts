/** What the agent of a draining host tells its hook, and what it reports of the drain (V32). */
import pino from "pino";
import { expect, it, onTestFinished, vi } from "vitest";
import { HostDrainWatch } from "../../../src/agent/drain/host-drain-watch.ts";
import type { DrainHookReport } from "../../../src/core/api/drain.ts";
import type { Side } from "../../../src/core/maintenance/drain-hook.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import type { DrainReport, FlowSummaryReport } from "../../../src/core/node/status.ts";
import { HeldConnectionsWatch } from "../../../src/host/connections/held-connections.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const floating: Side = { order: "f1", holdsAddress: false, hasConnections: true, mayHaveUdpFlows: false };
const moved = (address: string): object => ({ address, watchDrain: true, egress: { kind: "channel" } });
const held = { address: "203.0.113.99", watchDrain: false, egress: { kind: "local" } };
const stateOf = (hostDrain: object | undefined, ...addresses: object[]): AgentState =>
  ({ hostDrain, addresses, fabric: [] }) as unknown as AgentState;

function agent(...open: number[]) {
  onTestFinished(() => void vi.restoreAllMocks());
  const look = vi.spyOn(HeldConnectionsWatch.prototype, "look").mockReturnValue({ held: [], isSample: false });
  const disposed = vi.spyOn(HeldConnectionsWatch.prototype, Symbol.dispose);
  const hook = {
    sides: [] as readonly Side[],
    state: "waiting" as DrainHookReport["state"],
    follow: (sides: () => readonly Side[]) => void Object.assign(hook, { sides: sides() }),
    reportOf: (order: string): DrainHookReport => ({ state: hook.state, message: order }),
  };
  const watch = new HostDrainWatch({
    ...{ hook, floatingSide: () => floating, clock: systemClock, log: pino({ level: "silent" }) },
    drains: () => open.map((count, index) => ({ address: `203.0.113.${index}`, open: count }) as DrainReport),
    mayHaveUdpFlows: (address) => address === "203.0.113.0",
    summaries: () => [
      { address: "203.0.113.0", ports: [{ name: "udp/53", flows: 2 }] } as unknown as FlowSummaryReport,
    ],
  });
  return { watch, hook, look, disposed };
}

it.each([
  ["no state", undefined, [], [undefined, false, false, false]],
  ["an address of its own", stateOf(undefined, moved("203.0.113.0"), held), [0, 3], [undefined, true, true, true]],
  [
    "a hook that is not due",
    stateOf({ id: "d1", isHookDue: false }, moved("203.0.113.0")),
    [0],
    [undefined, false, false, true],
  ],
  ["a hook that is due", stateOf({ id: "d1", isHookDue: true }, held), [1], ["d1", false, true, false]],
])(
  "with %s, the hook learns the order, whether the host holds an address, and whether it has connections",
  (_name, state, open, side) => {
    const { watch, hook } = agent(...open);
    watch.tick({ state });
    const [order, holdsAddress, hasConnections, mayHaveUdpFlows] = side;
    expect(hook.sides).toEqual([floating, { order, holdsAddress, hasConnections, mayHaveUdpFlows }]);
  },
);

it("the report has the hook's state during a drain, and the agent sends it only after a change", () => {
  const { watch, hook } = agent();
  const state = stateOf({ id: "d1", isHookDue: true });
  expect([watch.tick({ state: stateOf(undefined) }), watch.report()]).toStrictEqual([false, {}]);
  watch.sync(state);
  expect(watch.report()).toEqual({
    drainStatus: { hook: { state: "waiting", message: "d1" }, held: [], isSample: false },
  });
  expect(watch.tick({ state })).toBe(false);
  hook.state = "done";
  expect([watch.tick({ state }), watch.report().drainStatus?.hook.state]).toEqual([true, "done"]);
  for (const ended of [stateOf(undefined), undefined]) {
    watch.sync(state);
    expect([watch.tick({ state: ended }), watch.report()]).toStrictEqual([true, {}]);
  }
});

it("each drain has its own watch of the connections at the addresses that have left", () => {
  const { watch, look, disposed } = agent(5);
  for (const id of ["d1", "d1", "d2"]) watch.sync(stateOf({ id }, moved("203.0.113.0"), moved("203.0.113.1"), held));
  const [first, again, second] = look.mock.contexts;
  expect([first === again, first === second, disposed.mock.contexts.length]).toEqual([true, false, 1]);
  expect(
    look.mock.lastCall?.[0].map(({ address, remaining, ports, mayAsk }) => [
      address,
      remaining,
      ports.length,
      mayAsk(),
    ]),
  ).toEqual([
    ["203.0.113.0", 5, 1, true],
    ["203.0.113.1", 0, 0, true],
  ]);
  watch[Symbol.dispose]();
  expect(disposed.mock.contexts[1]).toBe(second);
});
