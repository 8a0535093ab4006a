/** The command that lets a draining host's clients go, with real processes. */
import { existsSync, mkdtempSync, readFileSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pino from "pino";
import { describe, expect, onTestFinished, test } from "vitest";
import { drainStatusToProto, readDrainStatus } from "../../../src/cluster/rpc/codec/inventory-codec.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import { DrainNews } from "../../../src/core/maintenance/drain-news.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import { DrainHook, drainHookFile, isHookRecent, readDrainHook } from "../../../src/host/hooks/drain-hook.ts";

function hostWith(script: string, timeoutMs = 30_000) {
  const stateDirectory = mkdtempSync(join(tmpdir(), "baton-hook-"));
  onTestFinished(() => rmSync(stateDirectory, { recursive: true }));
  const file = join(stateDirectory, "runs");
  const command = ["sh", "-c", `echo $BATON_INSTANCE >>${file}; ${script}`];
  const settings = { name: "vm-a", stateDirectory, drainHook: { command, timeoutMs } };
  return {
    settings,
    runs: () => (existsSync(file) ? readFileSync(file, "utf8") : ""),
    start: (more = {}) => new DrainHook({ ...settings, ...more }, pino({ level: "silent" })),
  };
}

const order = (hook: DrainHook, id: string): void =>
  hook.follow(() => [{ order: id, holdsAddress: false, hasConnections: true, mayHaveUdpFlows: false }]);
const untilState = (hook: DrainHook, id: string, state: string): Promise<void> =>
  expect.poll(() => hook.reportOf(id).state, { timeout: 20_000 }).toBe(state);

describe("the hook of a drain (V32)", () => {
  test("is recent while it runs and just after its success, and not after a failure (R34)", async () => {
    const [working, failing] = [hostWith("true"), hostWith("false")];
    using hook = working.start();
    using failed = failing.start();
    expect(isHookRecent(working.settings)).toBe(false);
    for (const one of [hook, failed]) order(one, "a");
    expect(isHookRecent(failing.settings)).toBe(true);
    await Promise.all([untilState(hook, "a", "done"), untilState(failed, "a", "failed")]);
    const endedAgo = (ms: number): boolean => {
      utimesSync(drainHookFile(working.settings), 0, new Date(Date.now() - ms));
      return isHookRecent(working.settings);
    };
    expect([endedAgo(0), endedAgo(4_000), isHookRecent(failing.settings)]).toEqual([true, false, false]);
  });

  test("runs once for each order, also across a restart, and a command reads its outcome", async () => {
    const host = hostWith("true");
    using first = host.start();
    expect(first.reportOf("a").state).toBe("waiting");
    order(first, "a");
    order(first, "a");
    await untilState(first, "a", "done");
    using second = host.start();
    order(second, "a");
    expect([second.reportOf("a").state, readDrainHook(host.settings, "a").state]).toEqual(["done", "done"]);
    order(second, "b");
    await untilState(second, "b", "done");
    expect(host.runs()).toBe("vm-a\nvm-a\n");
  });

  test("runs nothing unless it is configured", () => {
    using hook = hostWith("true").start({ drainHook: undefined });
    order(hook, "a");
    expect(hook.reportOf("a").state).toBe("none");
  });

  test.each([
    ["printf 'no\\r\\nunit\\n' >&2; exit 5", 30_000, {}, /^exit code 5: no unit$/],
    ["sleep 60", 100, {}, /^did not finish within 100 ms/],
    ["", 30_000, { drainHook: { command: ["systemctl reload nginx"], timeoutMs: 100 } }, /ENOENT/],
  ])("reports the failure of `%s`", async (script, timeoutMs, more, message) => {
    using hook = hostWith(script, timeoutMs).start(more);
    order(hook, "a");
    await untilState(hook, "a", "failed");
    expect(hook.reportOf("a").message).toMatch(message);
  });

  test("is not repeated by an agent that has stopped while it ran", async () => {
    const host = hostWith("sleep 60");
    {
      using first = host.start();
      order(first, "a");
      await expect.poll(host.runs, { timeout: 20_000 }).not.toBe("");
    }
    using second = host.start();
    order(second, "a");
    expect(second.reportOf("a")).toEqual({ state: "failed", message: expect.stringContaining("restarted") });
  });
});

test("the report names a listener that has vanished after the hook, and not one that a reload has renewed (V34)", async () => {
  const host = hostWith("true");
  const world = { nowMs: 0, ports: ["tcp/22", "tcp/80", "tcp/443"] as Port[] };
  const listeners = { serverPorts: () => world.ports, monotonicMs: () => world.nowMs };
  using hook = new DrainHook(host.settings, pino({ level: "silent" }), listeners);
  const vanishedWith = (afterMs: number, ...ports: Port[]) => {
    Object.assign(world, { nowMs: world.nowMs + afterMs, ports });
    order(hook, "a");
    return readDrainHook(host.settings, "a").vanishedPorts;
  };
  order(hook, "a");
  await untilState(hook, "a", "done");
  expect(vanishedWith(500, "tcp/22")).toBeUndefined();
  expect(vanishedWith(500, "tcp/22", "tcp/443")).toEqual(["tcp/80"]);
  expect(vanishedWith(500, "tcp/22", "tcp/80", "tcp/443")).toEqual(["tcp/80"]);
  // The operator has begun the maintenance.
  expect([vanishedWith(60_000), vanishedWith(500)]).toEqual([["tcp/80"], ["tcp/80"]]);

  const drainStatus = readDrainStatus(drainStatusToProto({ hook: hook.reportOf("a"), held: [], isSample: false }));
  const { notices } = mayBeSwitchedOff({ host: "vm-a", drainStatus });
  expect(notices).toEqual([expect.stringContaining("stopped listening at tcp/80.")]);
  const news = new DrainNews("vm-a");
  expect([news.linesOf(drainStatus).slice(1), news.untold(notices)]).toEqual([notices, []]);
});
