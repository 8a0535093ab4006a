/** WatchCluster between a real server and client, with changes that the test makes up. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Identity } from "../../../../src/cluster/authority/identity.ts";
import { InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { ClusterChange as Message, WatchServiceService } from "../../../../src/cluster/gen/baton/v1/watch.ts";
import { watchCluster } from "../../../../src/cluster/rpc/client/cluster-watch.ts";
import { Failover } from "../../../../src/cluster/rpc/client/failover.ts";
import { LeaderCalls } from "../../../../src/cluster/rpc/client/leader-calls.ts";
import { Refusal, streamHandler, unaryHandler } from "../../../../src/cluster/rpc/server/handler.ts";
import { LeaderProxy } from "../../../../src/cluster/rpc/server/leader-proxy.ts";
import { type Service, serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { watchesMax, watchService } from "../../../../src/cluster/rpc/server/watch-server.ts";
import { type ClusterChange, wholeTable } from "../../../../src/core/api/cluster-change.ts";
import { accept, type Result, reject } from "../../../../src/core/api/result.ts";
import type { GatewayView } from "../../../../src/core/api/views.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { ClusterCopy } from "../../../support/cluster-copy.ts";
import { testAuthority, testIdentity } from "../../../support/identities.ts";
import { socketDirectory } from "./fake-remaps.ts";

const patience = { timeout: 20_000 };
const { signal } = new AbortController();
const bugs: unknown[] = [];
const onBug = (error: unknown): void => void bugs.push(error);
let running: AsyncDisposableStack;
/** What the leader reads next. */
let due: ClusterChange[];
let readings: AbortSignal[];

async function* source(stop: AbortSignal): AsyncGenerator<ClusterChange> {
  readings.push(stop);
  for (; ; await systemClock.sleep(2, stop)) yield due.shift() ?? {};
}

const leader = (): Service => watchService(source, systemClock, onBug);
const gateway = (name: string, version = "1"): GatewayView => ({ name, version, connected: true, current: true });

async function serve(services: readonly Service[], endpoint = "127.0.0.1:0", identity?: Identity): Promise<string> {
  const server = running.use(
    await serveGrpc({ endpoints: [endpoint], services, signal, ...(identity && { identity }) }),
  );
  return server.endpoints[0] ?? "";
}

function connect(endpoint: string, security?: Identity): LeaderCalls {
  const end = running.adopt(new AbortController(), (controller) => controller.abort());
  return running.use(new LeaderCalls(new Failover([endpoint], { security }), end.signal));
}

async function next(changes: AsyncIterator<ClusterChange>): Promise<ClusterChange | undefined> {
  const copy = new ClusterCopy();
  await copy.until(changes, ({ gateways }) => gateways);
  return copy.changes.at(-1);
}

beforeEach(() => {
  [running, due, readings] = [new AsyncDisposableStack(), [{ gateways: wholeTable([gateway("a")]) }], []];
});

afterEach(async () => {
  await running.disposeAsync();
  expect(bugs.splice(0)).toEqual([]);
});

describe("a watch of the cluster (E18)", () => {
  it("sends the state, then only what differs, and reads the cluster once for all and only while somebody watches", async () => {
    const calls = connect(await serve([leader()]));
    const [early, late] = [watchCluster(calls), watchCluster(calls)];
    expect(await next(early)).toMatchObject({ gateways: wholeTable([gateway("a")]) });
    due.push({ gateways: wholeTable([gateway("a"), gateway("b")]) }, { gateways: wholeTable([gateway("b")]) });
    expect(await next(early)).toEqual({ gateways: { isWhole: false, rows: [gateway("b")], removed: [] } });
    expect(await next(early)).toEqual({ gateways: { isWhole: false, rows: [], removed: ["a"] } });
    expect(await next(late)).toEqual({ isFirst: true, gateways: wholeTable([gateway("b")]) });
    await early.return();
    expect((await late.next()).value).toEqual({});
    await late.return();
    await expect.poll(() => readings.map(({ aborted }) => aborted), patience).toEqual([true]);
  });

  it("keeps no backlog for a reader that pauses, and serves the others meanwhile", async () => {
    const endpoint = await serve([leader()]);
    const [slow, quick] = [watchCluster(connect(endpoint)), watchCluster(connect(endpoint))];
    await Promise.all([next(slow), next(quick)]);
    const large = (round: number) =>
      Array.from({ length: 40 }, (_, row) => gateway(`g${row}`, `${round}`.padEnd(4_000, "x")));
    for (let round = 1; round <= 100; round++) {
      due.push({ gateways: wholeTable(large(round)) });
      expect((await next(quick))?.gateways?.rows).toEqual(large(round));
    }
    const copy = new ClusterCopy();
    await copy.until(slow, () => copy.tables.gateways.get("g0")?.version.startsWith("100x"));
    expect(copy.changes.at(-1)?.gateways).toEqual(wholeTable(large(100)));
    expect(copy.changes.length).toBeLessThan(50);
  });

  it("refuses one watch too many", async () => {
    const endpoint = await serve([leader()]);
    const calls = connect(endpoint);
    for (let open = 0; open < watchesMax; open++) await watchCluster(calls).next();
    await expect(watchCluster(connect(endpoint)).next()).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
  });

  it("drops a change that the old leader has sent in part", async () => {
    const details = { leader: await serve([leader()]) };
    const unsent = [Message.create({ first: true }), Message.create({ more: true, whole: ["addresses"] })];
    const resigning = streamHandler(async function* () {
      yield* unsent.splice(0);
      throw new Refusal({ code: "NOT_LEADER", message: "no longer", details });
    }, onBug);
    const copy = new ClusterCopy();
    await copy.until(
      watchCluster(connect(await serve([[WatchServiceService, { watchCluster: resigning }]]))),
      ({ gateways }) => gateways,
    );
    expect(copy.changes.flatMap(Object.keys).sort()).toEqual(["gateways", "isFirst"]);
  });

  it("finds the leader through a follower that lacks the call, and fails at a leader that does", async () => {
    const lists = (answer: Result<unknown>): Service => [
      InventoryServiceService,
      { listGateways: unaryHandler(async () => answer, onBug) },
    ];
    const leading = lists(accept({ gateways: [] }));
    const details = { leader: await serve([leader(), leading]) };
    const follower = await serve([lists(reject({ code: "NOT_LEADER", message: "no", details }))]);
    expect(await next(watchCluster(connect(follower)))).toHaveProperty("gateways");
    await expect(next(watchCluster(connect(await serve([leading]))))).rejects.toMatchObject({ code: "UNSUPPORTED" });
  });

  it("passes through the Unix socket of a follower", async () => {
    const endpoint = await serve([leader()]);
    const follower = running
      .use(new LeaderProxy(() => endpoint))
      .wrap(watchService(() => expect.unreachable(), systemClock, onBug));
    const socket = await serve([follower], running.use(socketDirectory()).endpoint("follower"));
    expect(await next(watchCluster(connect(socket)))).toEqual({ gateways: wholeTable([gateway("a")]) });
  });

  it("shows the credentials only to callers that may list them (A2)", async () => {
    const authority = await testAuthority();
    const own = await testIdentity(authority, {
      role: "coordinator",
      name: "c1",
      trust: { plainAccepted: true, revoked: [] },
    });
    const access = {
      credentials: [{ role: "view", name: "v", serial: "01", expiresAtMs: 1, revoked: false }],
      natsOutdated: [],
    };
    due = [{ ...due[0], access }];
    const service = leader();
    const port = await serve([service], "127.0.0.1:0", own);
    const socket = await serve([service], running.use(socketDirectory()).endpoint("leader"), own);
    const as = async (role: "view" | "agent") => connect(port, await testIdentity(authority, { role, name: "v" }));
    expect(await next(watchCluster(connect(port)))).not.toHaveProperty("access");
    expect(await next(watchCluster(await as("view")))).toMatchObject({ access });
    expect(await next(watchCluster(connect(socket)))).toMatchObject({ access });
    await expect(next(watchCluster(await as("agent")))).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  });
});
