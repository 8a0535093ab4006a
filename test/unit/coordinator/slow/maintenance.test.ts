/** DrainHost and ResumeHost over gRPC, at real coordinators in simulated time. The test supplies the shards and the clients. */
import { expect, onTestFinished, test, vi } from "vitest";
import { MaintenanceRequest, MaintenanceServiceClient } from "../../../../src/cluster/gen/baton/v1/maintenance.ts";
import { dial, unary } from "../../../../src/cluster/rpc/client/client.ts";
import { drainHost } from "../../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { resumeHost } from "../../../../src/cluster/rpc/client/maintenance/host-resume.ts";
import { fromServiceError } from "../../../../src/cluster/rpc/codec/errors.ts";
import { policyRequestToProto } from "../../../../src/cluster/rpc/codec/policy-codec.ts";
import type { CoordinatorApi } from "../../../../src/cluster/rpc/server/coordinator-server.ts";
import { localCalls, maintenanceService } from "../../../../src/cluster/rpc/server/maintenance-server.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { accept } from "../../../../src/core/api/result.ts";
import type { ControlStatus } from "../../../../src/core/api/status.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import { holders, twoAddresses } from "../../../support/simulated-requests.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";

async function setUp() {
  const cluster = await twoAddresses();
  const listen = (name: string, ...ports: string[]) =>
    Object.assign(cluster.node(name), { listeners: ports.map((port) => ({ port, address: ip("0.0.0.0") })) }).report();
  for (const name of ["vm-a", "vm-b", "vm-c"]) listen(name, "tcp/443");
  await cluster.clock.advance(100);
  const { coordinator } = await cluster.leader();
  const world = { refusing: "", hosting: "vm-b", floating: [] as unknown[] };
  const listed = coordinator.listInstances.bind(coordinator);
  const api = Object.assign(coordinator, {
    listMembers: async () => accept([{ name: "vm-b", hosting: "ready" }]),
    listFloatingAddresses: async () => accept(world.floating),
    async listInstances(query: Parameters<typeof listed>[0]) {
      const page = await listed(query);
      for (const evidence of page.ok ? page.value.items.flatMap((one) => one.movedClients ?? []) : [])
        if (evidence.target === world.refusing) Object.assign(evidence, { outcome: "refused", ports: ["tcp/443"] });
      return page;
    },
  }) as unknown as CoordinatorApi;
  const services = ["vm-a", "vm-b"].map((name) => ({ name, role: "hosted-tracker", address: "", state: "ready" }));
  const status = async () => {
    const shards = [{ shards: 2, assigned: [world.hosting], serving: [world.hosting] }];
    return { services, shards, natsServers: [], streams: [] } as unknown as ControlStatus;
  };
  const stack = new AsyncDisposableStack();
  onTestFinished(() => stack.disposeAsync());
  const endpoint = stack.use(socketDirectory()).endpoint("c.sock");
  const { signal } = new AbortController();
  const service = maintenanceService({ api, status, clock: cluster.clock }, () => undefined);
  stack.use(await serveGrpc({ endpoints: [endpoint], signal, services: [service] }));
  const client = stack.adopt(dial(MaintenanceServiceClient, endpoint), (one) => one.close());

  async function call(method: "drainHost" | "resumeHost", more: Partial<MaintenanceRequest> = {}) {
    let answer = "";
    const request = MaintenanceRequest.fromPartial({ instance: "vm-a", ...more });
    void unary(client, method, request, { signal, deadlineMs: 120_000 })
      .then(
        () => "done",
        (error) => `${fromServiceError(error).cause}: ${fromServiceError(error).message}`,
      )
      .then((text) => {
        answer = text;
      });
    return await vi.waitUntil(() => cluster.clock.advance(250).then(() => answer), { timeout: 120_000, interval: 1 });
  }

  /** Runs the library's steps with a deadline of 0, and returns their error. */
  async function failureOf(run: typeof drainHost, own = signal): Promise<unknown> {
    const { clock } = cluster;
    const context = { calls: localCalls({ api, status, clock }, "ops"), clock, signal: own };
    const failed = vi.fn();
    void run(context, { instance: "vm-a", ...(own === signal && { deadlineMs: 0 }) }).catch(failed);
    await vi.waitUntil(() => clock.advance(250).then(() => failed.mock.lastCall), { timeout: 120_000, interval: 1 });
    return failed.mock.lastCall?.[0];
  }
  return { cluster, world, listen, call, failureOf };
}

const within = (deadlineMs: number) => ({ policy: policyRequestToProto({ deadlineMs }) });

test("gRPC reads a drain's options as the command does, and accepts an unused one (B12)", async () => {
  const { call } = await setUp();
  expect(await call("drainHost", { dryRun: true, ignorePorts: ["all"] })).toBe("done");
  expect(await call("drainHost", { dryRun: true, ignorePorts: ["some"] })).toContain("expected all, tcp, udp, or");
  expect(await call("drainHost", { dryRun: true, policy: policyRequestToProto({ onDeadline: "cut" }) })).toBe("done");
});

test("a drain ends only without connections and shards, and its deadline ends both waits (V14, V15)", async () => {
  const { cluster, world, call } = await setUp();
  cluster.node("vm-a").open(publicA, 1);
  world.hosting = "vm-a";
  expect(await call("drainHost", within(0))).toMatch(/^deadline: /);
  expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
  cluster.node("vm-a").close(publicA);
  expect(await call("drainHost", within(15_000))).toMatch(/^deadline: /);
  expect(await call("drainHost", { ignore: ["shards"] })).toBe("done");
  world.hosting = "vm-b";
  expect(await call("drainHost")).toBe("done");
});

test("the error of a drain or a resume is in doubt once it has moved addresses, and not before (B11)", async () => {
  const { cluster, world, listen, failureOf } = await setUp();
  world.floating = [{ address: "10.0.1.200", hosts: [{ instance: "vm-a", holds: true }] }];
  expect(await failureOf(drainHost)).toMatchObject({ code: "INSTANCE_DOWN", inDoubt: false });
  world.floating = [];
  cluster.node("vm-a").open(publicA, 1);
  expect(await failureOf(drainHost)).toMatchObject({ code: "NODE_TIMEOUT", inDoubt: true });
  const timeout = await failureOf(drainHost, cluster.clock.timeout(5_000));
  expect(timeout).toMatchObject({ name: "TimeoutError", inDoubt: true });
  listen("vm-a");
  await cluster.clock.advance(100);
  expect(await failureOf(resumeHost)).toMatchObject({ received: { cause: "no-server" }, inDoubt: false });
  listen("vm-a", "tcp/443");
  await cluster.clock.advance(100);
  world.refusing = "vm-a";
  expect(await failureOf(resumeHost, cluster.clock.timeout(60_000))).toMatchObject({
    code: "NODE_FAILED",
    inDoubt: true,
  });
});

test("a drain and its dry run refuse a host with a floating address, and an unknown word (V14)", async () => {
  const { cluster, world, call } = await setUp();
  expect(await call("drainHost", { dryRun: true })).toBe("done");
  expect(await call("drainHost", { ignore: ["floating-in-use"] })).toContain("majority");
  world.floating = [{ address: "10.0.1.200", hosts: [{ instance: "vm-a", holds: true }] }];
  for (const dryRun of [true, false]) expect(await call("drainHost", { dryRun })).toMatch(/^floating-in-use: /);
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test.each([true, false])(
  "a drain whose clients fail brings the addresses back. A user's cordon: %s (V14)",
  async (cordoned) => {
    const { cluster, world, call } = await setUp();
    await cluster.ask((leader) => leader.cordonInstance("vm-a", cordoned, "ops"));
    cluster.node("vm-a").open(publicA, 1);
    world.refusing = "vm-c";
    expect(await call("drainHost")).toMatch(/^clients-unserved: vm-c refuses .* has undone the drain$/);
    expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
    expect((await cluster.leader()).coordinator.leader?.cluster.inventory.cordoned.has("vm-a")).toBe(cordoned);
  },
);

test("no address returns to a host whose server has stopped, and a resume waits for that server (V14)", async () => {
  const { cluster, world, listen, call } = await setUp();
  expect(await call("drainHost")).toBe("done");
  listen("vm-a");
  world.refusing = "vm-c";
  expect(await call("drainHost")).toContain("could not undo the drain: vm-a does not listen");
  expect(await call("resumeHost", within(1_000))).toMatch(/^no-server: /);
  expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
  using _start = cluster.clock.after(5_000, () => listen("vm-a", "tcp/443"));
  expect(await call("resumeHost")).toBe("done");
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test("a resume whose clients fail drains the host again (V14)", async () => {
  const { cluster, world, call } = await setUp();
  await call("drainHost");
  world.refusing = "vm-a";
  expect(await call("resumeHost")).toMatch(/^clients-unserved: .* has undone the resume$/);
  expect(await holders(cluster)).not.toContain("vm-a");
});
