import { expect, test } from "vitest";
import { CheckRunner } from "../../../src/agent/checks/check-runner.ts";
import { type ProbeHost, probe } from "../../../src/host/checks/probes.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { quietLog } from "../../support/tracker.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

const request = { check: "ready", address: ip("203.0.113.10"), private: ip("127.0.0.1") };

test.each([
  ["+", "+"],
  ["--+", "+"],
  ["+--+--+", "+"],
  ["+---+-+-", "+-"],
  ["---++", "-+"],
])("the results %s are reported as %s", async (results, expected) => {
  using clock = new SimulatedClock();
  const [left, reported] = [[...results], [] as string[]];
  using runner: CheckRunner = new CheckRunner({
    probe: async () => ({ passing: (left.shift() ?? results.at(-1)) === "+", message: "" }),
    has: () => false,
    onChange: () => reported.push(runner.reports()[0]?.passing ? "+" : "-"),
    clock,
    log: quietLog,
  });
  runner.sync([request]);
  await clock.advance(20_000);
  expect(reported.join("")).toBe(expected);
  runner.sync([]);
  expect(runner.reports()).toEqual([]);
});

test("a renewed certificate changes the report of a check that passes", async () => {
  using clock = new SimulatedClock();
  let isCertificateExpired = true;
  const probe = async () => ({ passing: true, message: "", isCertificateExpired });
  using runner = new CheckRunner({ probe, has: () => false, onChange: () => undefined, clock, log: quietLog });
  runner.sync([request]);
  await clock.advance(2_000);
  expect(runner.reports()).toMatchObject([{ isCertificateExpired: true }]);
  isCertificateExpired = false;
  await clock.advance(2_000);
  expect(runner.reports()).toMatchObject([{ isCertificateExpired: false }]);
});

// Each step lasts 20 s. "d": only the host's own address answers. "!": the host has the public address.
test.each([
  ["d d d", "deferred"],
  ["d d d! +!", "deferred passing"],
  ["d -! +!", "deferred passing"],
  ["d -", "deferred failing"],
  ["d d! d! d d!", "deferred overdue deferred"],
  ["d -! -! +!", "deferred overdue passing"],
  ["d +! d!", "deferred passing failing"],
])("the steps %s are reported as %s (R29)", async (steps, expected) => {
  using clock = new SimulatedClock();
  const reported: string[] = [];
  const flags = ["passing", "deferred", "overdue"] as const;
  let step = "d";
  using runner: CheckRunner = new CheckRunner({
    probe: async () => ({ passing: step[0] === "+", deferred: step[0] === "d", message: "" }),
    has: () => step[1] === "!",
    onChange: () => reported.push(flags.find((flag) => runner.reports()[0]?.[flag]) ?? "failing"),
    clock,
    log: quietLog,
  });
  runner.sync([request]);
  for (step of steps.split(" ")) await clock.advance(20_000);
  expect(reported.join(" ")).toBe(expected);
});

test.each([
  ["ready", ["sh", "-c", 'test "$BATON_ADDRESS $BATON_PRIVATE_ADDRESS" = "203.0.113.10 127.0.0.1"'], true],
  ["ready", ["false"], false],
  ["ready", ["sleep", "60"], false],
  ["ready", ["/no/such/program"], false],
  ["true", ["true"], false],
  ["/bin/true", ["true"], false],
])("the check %s, where the agent's check is %j, passes: %s (R23)", async (check, command, passing) => {
  const timeoutMs = command[0] === "sleep" ? 50 : 10_000;
  const host: ProbeHost = {
    commands: [{ name: "ready", command, timeoutMs }],
    has: () => true,
    listeners: () => ({ listeners: [], natRules: [] }),
    reach: () => undefined,
  };
  expect(await probe({ ...request, check }, host, new AbortController().signal)).toMatchObject({ passing });
});
