/** A cluster's drain waits for the clients of its hook and its cuts, at real coordinators in simulated time. */
import { expect, test } from "vitest";
import { drainHost } from "../../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import type { CoordinatorApi } from "../../../../src/cluster/rpc/server/coordinator-server.ts";
import { localCalls } from "../../../../src/cluster/rpc/server/maintenance-server.ts";
import { ownKeyPrefix } from "../../../../src/core/api/evacuation.ts";
import type { DrainHostRequest } from "../../../../src/core/api/maintenance.ts";
import { accept } from "../../../../src/core/api/result.ts";
import type { ControlStatus } from "../../../../src/core/api/status.ts";
import { type NewClients, reportClients } from "../../../support/client-reports.ts";
import { publicA } from "../../../support/fake-cluster.ts";
import { allRemaps, evacuationOrder, holders, twoAddresses } from "../../../support/simulated-requests.ts";

/** vm-a has one connection. Its client comes back `returnMs` after the drain's start, and meets `result`. */
async function setUp(hasHook: boolean, returnMs: number, result: NewClients) {
  const cluster = await twoAddresses();
  const { clock } = cluster;
  const source = cluster.node("vm-a");
  let beganMs = Number.POSITIVE_INFINITY;
  reportClients(cluster, (host) => {
    if (clock.monotonicMs() - beganMs < returnMs) return "absent";
    return host === "vm-a" ? "served" : result;
  });
  const reported = source.status.bind(source);
  source.status = () => {
    if (!hasHook || !source.agentState?.hostDrain?.isHookDue) return reported();
    return { ...reported(), drainStatus: { hook: { state: "done", message: "" }, held: [], isSample: false } };
  };
  clock.every(100, () => void (hasHook && source.agentState?.hostDrain?.isHookDue && source.close(publicA)));
  source.open(publicA, 1);
  await clock.advance(1_000);
  const api = Object.assign((await cluster.leader()).coordinator, {
    listMembers: async () => accept([]),
    listFloatingAddresses: async () => accept([]),
  }) as unknown as CoordinatorApi;
  const status = async () => ({ services: [], shards: [], natsServers: [], streams: [] }) as unknown as ControlStatus;
  const context = { calls: localCalls({ api, status, clock }, "ops"), clock, signal: new AbortController().signal };
  beganMs = clock.monotonicMs();
  async function drain(more: Partial<DrainHostRequest>) {
    const ended = drainHost(context, { instance: "vm-a", to: ["vm-b", "vm-c"], ...more }).then(() => "done", String);
    return { text: await clock.finish("the drain", ended), seconds: (clock.monotonicMs() - beganMs) / 1_000 };
  }
  return { cluster, drain };
}

const cut = { deadlineMs: 1_000, onDeadline: "cut" } as const;

test.each([
  ["hook", {}],
  ["cut", cut],
])("a drain is undone if the client of its %s fails 25 s later (V34)", async (closer, request) => {
  const { cluster, drain } = await setUp(closer === "hook", 25_000, "refused");
  expect((await drain(request)).text).toContain("has undone the drain");
  expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
});

test.each<[string, boolean, number, Partial<DrainHostRequest>, number, number]>([
  ["is served after 20 s", true, 20_000, {}, 20, 23],
  ["never returns", true, 3_600_000, {}, 30, 45],
  ["never returns, and the deadline is shorter", true, 3_600_000, { deadlineMs: 20_000 }, 30, 45],
  ["was cut, and never returns", false, 3_600_000, cut, 30, 45],
])("a drain succeeds if its client %s (V34)", async (_, hasHook, returnMs, request, minSeconds, maxSeconds) => {
  const { drain } = await setUp(hasHook, returnMs, "served");
  const { text, seconds } = await drain(request);
  expect([text, Math.min(Math.max(seconds, minSeconds), maxSeconds)]).toEqual(["done", seconds]);
});

test("a drain at shutdown does not wait, also for a remap of an earlier drain (V34)", async () => {
  const { cluster, drain } = await setUp(true, 3_600_000, "served");
  const isOpen = async () => (await allRemaps(cluster)).some(({ phase }) => phase === "draining");
  const ended = drain({});
  await cluster.clock.until("the hook", () => cluster.node("vm-a").flowsOf(publicA) === 0);
  void ended.catch(() => undefined);
  const idempotencyKey = `${ownKeyPrefix("vm-a")}key`;
  await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ idempotencyKey, atShutdown: true })));
  await cluster.clock.advance(15_000);
  expect(await isOpen()).toBe(false);
});
