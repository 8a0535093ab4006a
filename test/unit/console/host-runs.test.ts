import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { HostRuns } from "../../../services/console/cluster/host-runs.ts";
import { callFailed } from "../../../src/cluster/rpc/client/maintenance/calls.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

test("the console shows why a drain has failed, until the next drain or resume of that instance (V14)", async () => {
  let shown: unknown;
  const note = (_name: string, value: unknown): void => {
    shown = value;
  };
  const ends = [new AbortController(), new AbortController(), new AbortController()] as const;
  const untilEnded =
    ({ signal }: AbortController) =>
    () =>
      systemClock.sleep(60_000, signal);
  {
    using runs = new HostRuns({ note }, systemClock);
    const failure = callFailed({ code: "NODE_FAILED", message: "vm-b refuses clients", details: { next: "mend it" } });
    runs.follow("vm-a", ends[0], () => Promise.reject(failure));
    runs.follow("vm-b", ends[1], untilEnded(ends[1]));
    await setImmediate();
    expect(shown).toEqual({ "vm-a": "vm-b refuses clients. Next: mend it" });
    runs.follow("vm-a", ends[2], untilEnded(ends[2]));
    await setImmediate();
    expect([shown, ends.map(({ signal }) => signal.aborted)]).toEqual([{}, [true, false, false]]);
  }
  await setImmediate();
  expect([shown, ends.map(({ signal }) => signal.aborted)]).toEqual([{}, [true, true, true]]);
});
