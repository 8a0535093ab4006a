/** One run of a hook, with real processes: how it ends, what the agent logs and records, and which listeners have vanished. */
import { getEventListeners } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Port } from "../../../src/core/flow/port.ts";
import { DrainHook, drainHookFile, readDrainHook } from "../../../src/host/hooks/drain-hook.ts";
import { ListenerWatch } from "../../../src/host/hooks/listener-watch.ts";
import { failedHook, runHook } from "../../../src/host/hooks/run.ts";

const shell = (script: string, timeoutMs = 30_000) => ({ command: ["sh", "-c", script], timeoutMs });
const until = (condition: () => boolean): Promise<void> =>
  expect.poll(condition, { timeout: 20_000, interval: 10 }).toBe(true);

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "baton-hook-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** A command that starts a further process, and waits. */
function parent(before = "") {
  const file = join(newDirectory(), "pid");
  const isRunning = (): boolean => {
    try {
      return !/\) Z /.test(readFileSync(`/proc/${readFileSync(file, "utf8").trim()}/stat`, "utf8"));
    } catch {
      return false;
    }
  };
  return { script: `${before} sleep 40 & echo $! >${file}.new; mv ${file}.new ${file}; wait`, isRunning };
}

function simulateTimers(): void {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
}

/** Unlike `until`, it lets no simulated time pass. */
async function untilInRealTime(condition: () => boolean): Promise<void> {
  const { setTimeout } = await import("node:timers/promises");
  while (!condition()) await setTimeout(10);
}

describe("a command", () => {
  it.each([
    ["true", "done", "exit code 0"],
    ["exit 3", "failed", "exit code 3"],
    ["kill -HUP $$", "failed", "ended by SIGHUP"],
  ])("`%s` is %s: %s, and leaves no timer or listener", async (script, outcome, message) => {
    using set = vi.spyOn(globalThis, "setTimeout");
    using clear = vi.spyOn(globalThis, "clearTimeout");
    const { signal } = new AbortController();
    const report = runHook(shell(script), {}, signal);
    // Test files share a process. While the command runs, code of an earlier file may set timers too.
    const timers = set.mock.results.map(({ value }) => value);
    expect(await report).toEqual({ outcome, message });
    const areCleared = timers.map((timer) => clear.mock.calls.flat().includes(timer));
    expect([areCleared, getEventListeners(signal, "abort")]).toEqual([[true, true], []]);
  });

  it("gets its variables, and only the end of its output is reported", async () => {
    const { message } = await runHook(shell("printf '%5000s\\n' $WORD | tr ' ' x; sleep 0.2"), { WORD: "end" });
    expect(message).toBe(`exit code 0: ${"x".repeat(996)}end`);
  });

  it.each([
    ["", 0, "SIGTERM"],
    ["trap '' TERM;", 2_000, "SIGKILL"],
  ])("`%s` that is late ends with its processes, %i ms after its limit, by %s", async (before, graceMs, signal) => {
    simulateTimers();
    using kill = vi.spyOn(process, "kill");
    const { script, isRunning } = parent(before);
    const report = runHook(shell(script, 5_000), {});
    await untilInRealTime(isRunning);
    vi.advanceTimersByTime(4_999 + graceMs);
    expect(kill).toHaveBeenCalledTimes(graceMs === 0 ? 0 : 1);
    vi.advanceTimersByTime(1);
    expect(await report).toEqual({
      outcome: "timed-out",
      message: `did not finish within 5000 ms, ended by ${signal}`,
    });
    await untilInRealTime(() => !isRunning());
  });

  it("that can't be started has failed, with the error's message", async () => {
    const missing = join(newDirectory(), "missing");
    const stop = new AbortController();
    const report = runHook({ command: [missing], timeoutMs: 30_000 }, {}, stop.signal).catch(failedHook);
    stop.abort();
    expect([await report, failedHook("no error").message]).toEqual([
      { outcome: "failed", message: `spawn ${missing} ENOENT` },
      "no error",
    ]);
  });
});

describe("the hook of a drain (V32)", () => {
  function agent(script: string, more: object = {}) {
    const settings = { name: "vm-a", stateDirectory: newDirectory(), drainHook: shell(script), ...more };
    const lines: string[] = [];
    const level = (name: string) => (_fields: unknown, text?: string) => void lines.push(`${name}: ${text}`);
    const world = { ports: ["tcp/80"] as Port[], nowMs: 0 };
    const start = () =>
      new DrainHook(
        settings,
        { info: level("info"), warn: level("warn"), error: level("error") },
        { serverPorts: () => world.ports, monotonicMs: () => world.nowMs },
      );
    return { settings, lines, world, start };
  }
  const order = (hook: DrainHook, id: string | undefined): void =>
    hook.follow(() => [{ order: id, holdsAddress: false, hasConnections: true, mayHaveUdpFlows: false }]);

  it.each([
    ["true", "done", "info: the drainHook has ended"],
    ["false", "failed", "warn: the drainHook has failed"],
  ])("`%s` is recorded before it runs, and is then %s and logged", async (script, state, line) => {
    const { settings, lines, start } = agent(script);
    using hook = start();
    order(hook, undefined);
    expect(existsSync(drainHookFile(settings))).toBe(false);
    order(hook, "a");
    order(hook, "b");
    expect(["a", "b", undefined].map((id) => readDrainHook(settings, id).state)).toEqual([
      "running",
      "waiting",
      "waiting",
    ]);
    await until(() => hook.reportOf("a").state === state);
    expect([lines, Object.keys(hook.reportOf("a"))]).toEqual([
      ["info: running the drainHook", line],
      ["state", "message"],
    ]);
  });

  it("is killed with its processes when the agent stops, and is not started afterwards", async () => {
    const { script, isRunning } = parent();
    const { settings, lines, start } = agent(script);
    const hook = start();
    order(hook, "a");
    await until(isRunning);
    hook[Symbol.dispose]();
    await until(() => !isRunning());
    // A further command lets the end of the first one arrive.
    await runHook(shell("true"), {});
    expect(readDrainHook(settings, "a").state).toBe("running");
    const next = start();
    next[Symbol.dispose]();
    order(next, "b");
    expect([lines.length, readDrainHook(settings, "a").state]).toEqual([1, "failed"]);
  });

  it("runs although it can't be recorded, and says so", async () => {
    const file = join(newDirectory(), "file");
    writeFileSync(file, "");
    const { lines, start } = agent("true", { stateDirectory: join(file, "state") });
    using hook = start();
    order(hook, "a");
    await until(() => hook.reportOf("a").state === "done");
    expect(lines[0]).toMatch(/^error: could not record the drainHook/);
  });

  it.each(["{", { vanishedPorts: ["port 80"] }, { vanishedPorts: [80] }])("ignores the damaged record %j", (damage) => {
    const { settings } = agent("true");
    const run = { orders: ["a"], state: "done", message: "" };
    writeFileSync(drainHookFile(settings), typeof damage === "string" ? damage : JSON.stringify({ ...run, ...damage }));
    expect(readDrainHook(settings, "a").state).toBe("waiting");
  });

  it("warns once of a listener that has vanished (V34)", async () => {
    const { lines, world, start } = agent("true");
    using hook = start();
    order(hook, "a");
    await until(() => hook.reportOf("a").state === "done");
    for (world.ports = []; world.nowMs < 3_000; world.nowMs += 500) order(hook, "a");
    expect(lines.slice(2)).toEqual(["warn: a server has stopped listening after the drainHook"]);
  });
});

it.each([
  [[0, 399], []],
  [[0, 400], ["tcp/80"]],
  [[0, 10_000], ["tcp/80"]],
  [[0, 10_001], []],
])("a listener that is missing at the times %j has vanished: %j (V34)", (times, vanished) => {
  const world = { ports: ["tcp/22", "tcp/80"] as Port[], nowMs: 0 };
  const watch = new ListenerWatch({ serverPorts: () => world.ports, monotonicMs: () => 1_000 + world.nowMs });
  const found = times.map((nowMs) => {
    Object.assign(world, { nowMs, ports: ["tcp/22"] });
    return watch.look();
  });
  expect(found).toEqual([[], vanished]);
});
