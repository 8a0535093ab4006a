/** The library's and the console's drains and dry runs, at real coordinators in simulated time. vm-a has two addresses. */
import { expect, onTestFinished, test, vi } from "vitest";
import { type CallContext, calls as consoleCalls } from "../../../../services/console/cluster/calls.ts";
import { HostRuns } from "../../../../services/console/cluster/host-runs.ts";
import { drainHost } from "../../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { resumeHost } from "../../../../src/cluster/rpc/client/maintenance/host-resume.ts";
import type { CoordinatorApi } from "../../../../src/cluster/rpc/server/coordinator-server.ts";
import { localCalls } from "../../../../src/cluster/rpc/server/maintenance-server.ts";
import { drainedInstances } from "../../../../src/coordinator/shards/hosts.ts";
import { accept } from "../../../../src/core/api/result.ts";
import type { ControlStatus } from "../../../../src/core/api/status.ts";
import { untestedMove } from "../../../../src/core/maintenance/dry-run.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import { holders, twoAddresses } from "../../../support/simulated-requests.ts";

async function setUp() {
  const cluster = await twoAddresses();
  const { clock } = cluster;
  for (const name of ["vm-a", "vm-b", "vm-c"])
    Object.assign(cluster.node(name), { listeners: [{ port: "tcp/443", address: ip("0.0.0.0") }] }).report();
  await clock.advance(100);
  const { coordinator } = await cluster.leader();
  const api = Object.assign(coordinator, { listMembers: async () => accept([]) }) as unknown as CoordinatorApi;
  const status = async () => ({ services: [], shards: [], natsServers: [], streams: [] }) as unknown as ControlStatus;
  const { signal } = new AbortController();
  const library = { calls: localCalls({ api, status, clock }, "ops"), clock, signal };
  const note = vi.fn();
  const hostRuns = new HostRuns({ note }, clock);
  onTestFinished(() => hostRuns[Symbol.dispose]());
  const page = { client: library.calls, clock, hostRuns, terms: { signal } } as unknown as CallContext;
  const finish = <T>(work: Promise<T>): Promise<T> => clock.finish("the answer", work);
  return { cluster, library, page, note, finish };
}

const ofPage = { source: "vm-a", resume: false, cutAfter: "", ignore: "", idempotencyKey: "key" };

test("the dry runs of the library and of the console warn of a stored check that fails (V14)", async () => {
  const { cluster, library, page, finish } = await setUp();
  for (const name of ["vm-b", "vm-c"]) Object.assign(cluster.node(name), { failsChecks: true });
  const settings = { standbys: ["vm-b", "vm-c"], checks: ["tcp:443"] };
  await cluster.ask((leader) => leader.updateAddress(publicA, settings, "ops"));
  await cluster.clock.advance(3_000);
  const { notices } = await finish(drainHost(library, { instance: "vm-a", dryRun: true }));
  expect(notices).toEqual([expect.stringMatching(/^the check tcp:443 fails at vm-.* would abort$/), untestedMove]);
  const shown = await finish(consoleCalls.planDrain.run(ofPage, page));
  expect([...shown.notices, ...shown.warnings, ...shown.untested]).toEqual(notices);
  const ignoring = await finish(consoleCalls.planDrain.run({ ...ofPage, ignore: "address-checks" }, page));
  expect(ignoring.warnings).toEqual([]);
});

test("the dry runs of a drain and of a resume name the checks that they have not run (V14)", async () => {
  const { cluster, library, finish } = await setUp();
  const request = { instance: "vm-a", checks: ["tcp:443"], dryRun: true };
  const untested = [untestedMove, "It has not run the check tcp:443."];
  expect((await finish(drainHost(library, request))).notices).toEqual(untested);
  expect((await finish(resumeHost(library, request))).notices).toEqual([]);
  void drainHost(library, { instance: "vm-a" });
  await cluster.clock.advance(30_000);
  expect((await finish(resumeHost(library, request))).notices).toEqual(untested);
});

test("a drain in the console is undone if clients fail, and the page learns why (V14)", async () => {
  const { cluster, library, page, note, finish } = await setUp();
  const { listInstances } = library.calls;
  library.calls.listInstances = async (bounds) =>
    (await listInstances(bounds)).map(({ movedClients = [], ...instance }) => ({
      ...instance,
      movedClients: movedClients.map((one) =>
        one.target === "vm-c" ? { ...one, outcome: "refused", ports: ["tcp/443"] } : one,
      ),
    }));
  cluster.node("vm-a").open(publicA, 1);
  await finish(consoleCalls.drain.run(ofPage, page));
  await cluster.clock.advance(30_000);
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  expect(note).toHaveBeenLastCalledWith("failedRuns", { "vm-a": expect.stringMatching(/^vm-c refuses .* undone/) });
});

test("the leader tells the placement of shards when the instance counts as drained (P17)", async () => {
  const { cluster, library, finish } = await setUp();
  const { coordinator } = await cluster.leader();
  const told: string[][] = [];
  using _drains = coordinator.onDrain(() =>
    told.push(drainedInstances(coordinator.leader?.cluster).map(({ name }) => name)),
  );
  await finish(library.calls.drain({ source: "vm-a" }, library));
  expect(told).toEqual([["vm-a"]]);
});
