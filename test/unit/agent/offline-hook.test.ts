/** The command that takes a host offline (SPEC R9), with real processes. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pino from "pino";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { OfflineHook } from "../../../src/agent/drain/offline-hook.ts";

describe("the hook that takes a host offline", () => {
  let directory = "";
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "baton-hook-"));
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  function hook(command: readonly string[] | undefined, timeoutMs = 5_000) {
    let reported = Promise.withResolvers<void>();
    const instance = new OfflineHook({
      command,
      timeoutMs,
      instance: "vm-a",
      file: join(directory, "offline"),
      onReport: () => reported.resolve(),
      log: pino({ level: "silent" }),
    });
    const run = async (id: string) => {
      reported = Promise.withResolvers();
      instance.sync(id);
      await reported.promise;
      return instance.reports();
    };
    return { instance, run };
  }
  const sh = (script: string) => ["sh", "-c", script];
  const lines = () => readFileSync(join(directory, "ran"), "utf8").trim().split("\n");

  test("runs with the remap and the instance in its environment, and its outcome is reported", async () => {
    const { run } = hook(sh(`echo "$BATON_REMAP $BATON_INSTANCE" >> ${directory}/ran; echo bye`));
    expect(await run("r1")).toEqual([{ id: "r1", outcome: "done", message: "exit code 0: bye" }]);
    expect(lines()).toEqual(["r1 vm-a"]);
  });

  test("is reported with its output if it fails", async () => {
    const { run } = hook(sh("echo 'no power switch' >&2; exit 3"));
    expect(await run("r1")).toEqual([{ id: "r1", outcome: "failed", message: "exit code 3: no power switch" }]);
  });

  test("is reported as failed if its program can't be started", async () => {
    const [report] = await hook(["/no/such/program"]).run("r1");
    expect(report).toMatchObject({ outcome: "failed", message: expect.stringContaining("/no/such/program") });
  });

  test("is stopped after its timeout, with all processes that it has started", async () => {
    const [report] = await hook(sh("sleep 60 & echo $!; wait"), 200).run("r1");
    expect(report).toMatchObject({
      outcome: "timed-out",
      message: expect.stringContaining("did not finish within 200 ms"),
    });
    const pid = Number(/(\d+)$/.exec(report?.message ?? "")?.[1]);
    await expect.poll(() => isRunning(pid)).toBe(false);
  });

  test("counts as done only in the agent process that ran it, so that the host can serve again after a restart", async () => {
    const first = hook(sh("true"));
    expect(first.instance.isDone).toBe(false);
    await first.run("r1");
    expect(first.instance.isDone).toBe(true);
    const later = hook(sh("true"));
    expect(await later.run("r1")).toMatchObject([{ id: "r1", outcome: "done" }]);
    expect(later.instance.isDone).toBe(false);
    const failing = hook(sh("exit 1"));
    await failing.run("r2");
    expect(failing.instance.isDone).toBe(false);
  });

  test("runs once for an id, even if the agent restarts afterwards", async () => {
    const command = sh(`echo run >> ${directory}/ran`);
    const first = hook(command);
    await first.run("r1");
    first.instance.sync("r1");
    expect(await hook(command).run("r1")).toMatchObject([{ id: "r1", outcome: "done" }]);
    expect(lines()).toEqual(["run"]);
    await hook(command).run("r2");
    expect(lines()).toEqual(["run", "run"]);
  });

  test("does not run again if the agent restarts while it is running", async () => {
    const command = sh(`echo run >> ${directory}/ran; exec sleep 1`);
    const ended = hook(command).run("r1");
    await expect.poll(() => ran(lines)).toBe(true);
    expect(await hook(command).run("r1")).toMatchObject([{ id: "r1", outcome: "unheard" }]);
    expect(lines()).toEqual(["run"]);
    // Its last write must happen before the directory is removed.
    await ended;
  });

  test("is reported only while a state asks for it, and does not run if none is configured", async () => {
    const { instance, run } = hook(undefined);
    expect(await run("r1")).toMatchObject([{ outcome: "not-run" }]);
    instance.sync(undefined);
    expect(instance.reports()).toEqual([]);
  });
});

function isRunning(pid: number): boolean {
  try {
    // A zombie process uses no memory.
    return readFileSync(`/proc/${pid}/statm`, "utf8").trim() !== "0 0 0 0 0 0 0";
  } catch {
    return false;
  }
}

function ran(read: () => string[]): boolean {
  try {
    return read().length > 0;
  } catch {
    return false;
  }
}
