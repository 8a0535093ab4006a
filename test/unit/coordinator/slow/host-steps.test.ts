/** The waits, limits and failures of the library's drain and resume, at real coordinators in simulated time. */
import { describe, expect, test, vi } from "vitest";
import { CallFailed } from "../../../../src/cluster/rpc/client/failover.ts";
import { callFailed } from "../../../../src/cluster/rpc/client/maintenance/calls.ts";
import { HostDrain } from "../../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import type { DetailedError } from "../../../../src/core/api/error.ts";
import type { DrainHostRequest } from "../../../../src/core/api/maintenance.ts";
import { type NewClients, reportClients } from "../../../support/client-reports.ts";
import { publicA, publicB } from "../../../support/fake-cluster.ts";
import { type CommandName, SimulatedCommands } from "../../../support/simulated-commands.ts";
import { allRemaps, holders, twoAddresses } from "../../../support/simulated-requests.ts";

/** vm-a holds two addresses. */
async function setUp() {
  const cluster = await twoAddresses();
  const { clock } = cluster;
  const clients: Record<string, NewClients> = {};
  reportClients(cluster, (host) => clients[host] ?? "served");
  await clock.advance(1_000);
  const commands = new SimulatedCommands(cluster);
  return {
    ...{ cluster, clock, clients, commands },
    /** The command's result, and its duration in whole seconds. */
    async timed(name: CommandName, request?: Partial<DrainHostRequest>) {
      const startMs = clock.monotonicMs();
      const result = await commands.run(name, request);
      return { result, seconds: Math.floor((clock.monotonicMs() - startMs) / 1_000) };
    },
    /** The remaps of these addresses abort at their check, until the result is called. */
    async failChecksOf(...addresses: (typeof publicA)[]) {
      for (const address of addresses)
        await cluster.ask((leader) => leader.updateAddress(address, { checks: ["tcp:9"] }, "operator"));
      const setFailing = (failsChecks: boolean) => cluster.agents.map((node) => Object.assign(node, { failsChecks }));
      setFailing(true);
      return () => setFailing(false);
    },
  };
}

const between = (least: number, most: number) => expect.toSatisfy((value: number) => value >= least && value <= most);

describe("the plan (V14)", () => {
  test.each<[CommandName, Omit<DetailedError, "message">, number]>([
    ["drain", { code: "REMAP_IN_PROGRESS" }, 3],
    ["drain", { code: "INSTANCE_DOWN", cause: "no-server" }, 3],
    ["drain", { code: "INSTANCE_DOWN", cause: "majority" }, 3],
    ["drain", { code: "NO_FREE_PRIVATE" }, 0],
    ["resume", { code: "NO_FREE_PRIVATE" }, 20],
    ["resume", { code: "ACCESS_DENIED" }, 0],
  ])("a %s waits for the refusal %j for %i s", async (name, error, seconds) => {
    const { commands, timed } = await setUp();
    vi.spyOn(commands.calls, "planDrain").mockRejectedValue(callFailed({ ...error, message: "refused" }));
    expect(await timed(name, { deadlineMs: 20_000 })).toEqual({ result: "refused", seconds });
  });

  test("a resume names each reason to wait once, and its dry run does not wait", async () => {
    const { commands, timed } = await setUp();
    const planDrain = vi.spyOn(commands.calls, "planDrain");
    for (const message of ["first", "first", "second", "first"])
      planDrain.mockRejectedValueOnce(callFailed({ code: "INSTANCE_DOWN", message }));
    expect(await timed("resume", { dryRun: true })).toEqual({ result: "first", seconds: 0 });
    const resume = commands.start("resume");
    expect([await commands.finish(resume), resume.waits]).toEqual(["done", ["first", "second", "first"]]);
  });

  test("a dry run moves nothing", async () => {
    const { cluster, commands } = await setUp();
    expect([await commands.run("drain", { dryRun: true }), await allRemaps(cluster)]).toEqual(["done", []]);
    await commands.run("drain");
    expect([await commands.run("resume", { dryRun: true }), await holders(cluster)]).toEqual([
      "done",
      ["vm-b", "vm-c"],
    ]);
  });
});

describe("the deadline of a drain (V15)", () => {
  const cut = { deadlineMs: 20_000, onDeadline: "cut" } as const;

  test.each([
    ["served", between(20, 35)],
    ["absent", between(50, 60)],
  ] as const)("with `cut`, it ends the connections. New clients are %s", async (newClients, seconds) => {
    const { cluster, clients, timed } = await setUp();
    clients["vm-b"] = newClients;
    cluster.node("vm-a").open(publicA, 1);
    expect(await timed("drain", cut)).toEqual({ result: "done", seconds });
  });

  test("with `cut`, it fails some time after a cut that has no effect", async () => {
    const { cluster, timed } = await setUp();
    cluster.node("vm-a").open(publicA, 1);
    cluster.node("vm-a").alterDrain = (report) => [{ ...report, open: 1 }];
    const options = { ...cut, cutOverMs: 40_000, closeIdleMs: 60_000 };
    const result = expect.stringMatching(/^the deadline has passed, .*baton status/);
    expect(await timed("drain", options)).toEqual({ result, seconds: between(90, 120) });
    expect((await allRemaps(cluster))[0]?.policy).toMatchObject(options);
  });

  test.each([
    ["fail", /^the deadline has passed, and the drain continues/, 20],
    ["wait", /^done$/, between(70, 85)],
  ] as const)("with `%s`, it leaves the connections", async (onDeadline, result, seconds) => {
    const { cluster, clock, timed } = await setUp();
    cluster.node("vm-a").open(publicA, 1);
    clock.after(70_000, () => cluster.node("vm-a").close(publicA));
    const outcome = await timed("drain", { deadlineMs: 20_000, onDeadline });
    expect(outcome).toEqual({ result: expect.stringMatching(result), seconds });
    expect((await allRemaps(cluster))[0]?.policy.deadlineMs).toBe(onDeadline === "fail" ? undefined : 20_000);
  });
});

describe("moves that fail (V9, V14)", () => {
  test.each([
    ["all", { code: "ADDRESS_BUSY", message: expect.stringMatching(/^no address has left vm-a/) }, false],
    ["one", { code: "NODE_FAILED", message: expect.stringMatching(/^an address has not left vm-a/) }, true],
    ["undone", { code: "NODE_FAILED", message: expect.stringMatching(/has undone the drain$/) }, false],
  ])("a drain knows whether it has left its host drained: %s", async (which, error, isDrained) => {
    const { clock, clients, commands, failChecksOf } = await setUp();
    if (which === "undone") clients["vm-b"] = "refused";
    else await failChecksOf(publicA, ...(which === "all" ? [publicB] : []));
    const { signal } = new AbortController();
    const drain = new HostDrain({ calls: commands.calls, clock, signal }, { instance: "vm-a" });
    expect(drain.isDrained).toBe(false);
    const steps = drain.move().then(() => drain.untilFree());
    await expect(clock.finish("the drain", steps)).rejects.toMatchObject(error);
    expect(drain.isDrained).toBe(isDrained);
  });

  test("a host that also drains floating addresses can look for failing clients between the steps", async () => {
    const { cluster, clock, clients, commands } = await setUp();
    const bounds = { signal: new AbortController().signal };
    const drain = new HostDrain({ calls: commands.calls, clock, ...bounds }, { instance: "vm-a" });
    cluster.node("vm-a").open(publicA, 1);
    await clock.finish("the move", drain.move());
    await clock.finish("the first look", drain.steps.expectNoHarm(bounds));
    clients["vm-b"] = "refused";
    await clock.advance(1_000);
    await expect(clock.finish("the second look", drain.steps.expectNoHarm(bounds))).rejects.toThrow("has undone");
    expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  });

  test("a resume repeats a move that has failed, while another address's connections drain", async () => {
    const { cluster, clock, commands, failChecksOf } = await setUp();
    await commands.run("drain");
    cluster.node("vm-c").open(publicB, 1);
    clock.after(15_000, await failChecksOf(publicA));
    expect([await commands.run("resume"), await holders(cluster)]).toEqual(["done", ["vm-a", "vm-a"]]);
  });

  test.each([
    [{}, 5],
    [{ deadlineMs: 15_000 }, 2],
  ])("a resume with the options %j gives up after %i attempts", async (options, attempts) => {
    const { commands, failChecksOf } = await setUp();
    await commands.run("drain");
    await failChecksOf(publicA, publicB);
    const drain = vi.spyOn(commands.calls, "drain");
    expect(await commands.run("resume", options)).toMatch(/^an address has not come back to vm-a: .* tcp:9/);
    expect(drain).toHaveBeenCalledTimes(attempts);
  });
});

describe("the wait for the verdict (V13, V14)", () => {
  /** A user cordons vm-a again as soon as its resume is stored. */
  async function resumeAgainstCordon(options: Partial<DrainHostRequest>) {
    const { commands, clock } = await setUp();
    const { calls } = commands;
    const { drain } = calls;
    vi.spyOn(calls, "drain").mockImplementation(async (request, bounds) => {
      const started = await drain(request, bounds);
      await calls.cordonInstance("vm-a", true, bounds);
      return started;
    });
    const startMs = clock.monotonicMs();
    const resume = commands.start("resume", options);
    return [await commands.finish(resume), Math.floor((clock.monotonicMs() - startMs) / 1_000), resume.waits];
  }

  test("names a reason once, and fails if it stays", async () => {
    expect(await resumeAgainstCordon({})).toEqual([expect.stringMatching(/^vm-a is drained/), 15, ["vm-a is drained"]]);
  });

  test("ends ten seconds after the deadline of a resume", async () => {
    const late = expect.stringMatching(/^the deadline has passed, and vm-a is not in service yet/);
    expect(await resumeAgainstCordon({ deadlineMs: 2_000 })).toEqual([late, 12, ["vm-a is drained"]]);
  });
});

describe("a call that fails (V14)", () => {
  const refusal = callFailed({ code: "ACCESS_DENIED", message: "failed" });

  test("ends a drain at once if it is a refusal", async () => {
    const { cluster, clock, commands, timed } = await setUp();
    cluster.node("vm-a").open(publicA, 1);
    clock.after(3_000, () => vi.spyOn(commands.calls, "listInstances").mockRejectedValue(refusal));
    expect(await timed("drain")).toEqual({ result: "failed", seconds: 3 });
  });

  test("ends a drain at once if nobody answers before the moves", async () => {
    const { commands, timed } = await setUp();
    vi.spyOn(commands.calls, "listInstances").mockRejectedValue(new CallFailed(refusal.received, true));
    expect(await timed("drain")).toEqual({ result: "failed", seconds: 0 });
  });

  test("is not taken for an older leader if it is the refusal of an undo", async () => {
    const { cluster, clients, commands } = await setUp();
    clients["vm-b"] = "refused";
    vi.spyOn(commands.calls, "undoDrain").mockRejectedValue(refusal);
    expect(await commands.run("drain")).toContain("could not undo the drain: failed");
    expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
  });
});

test("at an older leader, the undo stops the drain and waits for its remaps before it resumes (V14)", async () => {
  const { cluster, clock, clients, commands, failChecksOf } = await setUp();
  commands.lacksUndo = true;
  clients["vm-c"] = "refused";
  clock.after(8_000, await failChecksOf(publicA));
  const [stop, drain] = [vi.spyOn(commands.calls, "stopEvacuation"), vi.spyOn(commands.calls, "drain")];
  expect(await commands.run("drain")).toContain("has undone the drain");
  expect(stop.mock.invocationCallOrder[0]).toBeLessThan(drain.mock.invocationCallOrder[1] ?? 0);
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});
