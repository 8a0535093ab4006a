import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import type { TestOutcome, TestRequest } from "../../../src/core/serving/test-connections.ts";
import type { HostListener } from "../../../src/host/connections/listeners.ts";
import { type TestEnd, testEndsOf } from "../../../src/host/test-connections/ends.ts";
import { PortTester } from "../../../src/host/test-connections/port-tester.ts";
import { type Clock, systemClock } from "../../../src/runtime/clock.ts";
import { ip } from "../../support/fake-cluster.ts";

const web: TestRequest = { address: ip("192.0.2.1"), isPublic: true, port: "tcp/80" };

describe("where a test connection connects (V20)", () => {
  const at = (address: string) => ({ protocol: "tcp", address: ip(address), port: 80 }) as const;
  const socket = (address: string): HostListener => ({ ...at(address), via: "socket", inode: 1 });
  const rule = (target: string): HostListener => ({
    ...at("0.0.0.0"),
    via: "dnat",
    target: ip(target),
    targetPort: 81,
  });
  const any = socket("0.0.0.0");

  test.each<[string, HostListener[], string[], Partial<TestRequest>]>([
    ["a wildcard socket", [any], ["127.0.0.1 80"], {}],
    ["a wildcard socket of IPv6", [any, socket("::")], ["::1 80"], { address: ip("2001:db8::1") }],
    ["a socket at the private address", [any, socket(web.address)], ["192.0.2.1 80"], { isPublic: false }],
    ["a container and its proxy", [any, rule("172.17.0.2"), rule("172.17.0.2")], ["172.17.0.2 81", "127.0.0.1 80"], {}],
    [
      "a container whose proxy names the public address",
      [socket(web.address), rule("172.17.0.2")],
      ["172.17.0.2 81"],
      {},
    ],
    ["a socket at the public address", [any, socket(web.address)], [], {}],
    ["a socket at another address", [socket("192.0.2.2")], [], {}],
    ["a rule that leads to the public address", [rule(web.address)], [], {}],
    ["a rule that leads past a router", [any, rule("172.17.0.2"), rule("198.51.100.1")], [], {}],
    ["IPVS", [any, { ...at(web.address), port: 0, via: "ipvs", directRouting: false }], [], {}],
    ["another port", [any], [], { port: "tcp/81" }],
    ["UDP", [any], [], { port: "udp/80" }],
  ])("%s", (_, listeners, expected, request) => {
    const ends = testEndsOf({ ...web, ...request }, { listeners, isNear: (address) => !address.startsWith("198.") });
    expect(ends.map(({ host, port }) => `${host} ${port}`)).toEqual(expected);
  });
});

const behaviours = {
  waits: () => undefined,
  greets: (socket: Socket) => socket.end("hello"),
  closes: (socket: Socket) => socket.end(),
  resets: (socket: Socket) => socket.resetAndDestroy(),
};
type Behaviour = keyof typeof behaviours | "is absent";

async function serve(via: TestEnd["via"], behaviour: Behaviour) {
  const state = { behaviour, connections: [] as Socket[] };
  const server = createServer((socket) => {
    state.connections.push(socket.on("error", () => undefined).resume());
    if (state.behaviour !== "is absent") behaviours[state.behaviour](socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  // The server keeps the port's number from other tests, and does not listen at the second address.
  const host = ip(behaviour === "is absent" ? "127.0.0.2" : "127.0.0.1");
  return Object.assign(state, { end: { via, host, port: (server.address() as AddressInfo).port } });
}

/** Results age only when the test says so. Each list of ends is one port. */
function testerOf(ends: TestEnd[][], tryPorts = true, hasOneCaller = false) {
  const state = { nowMs: 0, limitsMs: [] as number[] };
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => state.nowMs,
    after(ms, work) {
      state.limitsMs.push(ms);
      return systemClock.after(ms, work);
    },
  };
  const tester = new PortTester({ tryPorts }, clock, { hasOneCaller, endsOf: () => ends });
  const run = (isControl = false) => tester.run({ requests: ends.map(() => web), isControl });
  return Object.assign(state, { run, stop: () => tester[Symbol.dispose]() });
}

describe("a test connection (V20)", () => {
  test.each<[Partial<Record<TestEnd["via"], Behaviour>>, TestOutcome]>([
    [{ socket: "waits" }, "passed"],
    [{ socket: "greets" }, "passed"],
    [{ socket: "closes" }, "closed"],
    [{ socket: "resets" }, "closed"],
    [{ socket: "is absent" }, "unknown"],
    [{ dnat: "is absent" }, "refused"],
    [{ dnat: "is absent", socket: "closes" }, "refused"],
    [{ dnat: "is absent", socket: "greets" }, "passed"],
    [{ dnat: "greets", socket: "closes" }, "passed"],
  ])("of %j has the outcome %s, sends nothing and closes", async (kinds, outcome) => {
    const servers = await Promise.all(Object.entries(kinds).map(([via, does]) => serve(via as TestEnd["via"], does)));
    expect(await testerOf([servers.map(({ end }) => end)]).run(true)).toEqual([outcome]);
    const connections = servers.flatMap((server) => server.connections);
    await expect.poll(() => connections.every(({ closed }) => closed), { timeout: 10_000 }).toBe(true);
    expect(connections.filter(({ bytesRead }) => bytesRead > 0)).toEqual([]);
  });

  test("is not made with tryPorts: false", async () => {
    const server = await serve("socket", "closes");
    expect([await testerOf([[server.end]], false).run(), server.connections]).toEqual([["unknown"], []]);
  });

  test("ends when its owner does", async () => {
    const tester = testerOf([[(await serve("socket", "waits")).end]]);
    const running = tester.run();
    tester.stop();
    expect(await running).toEqual(["unknown"]);
  });

  test("serves all addresses and callers of its server, until none has asked for two seconds", async () => {
    const server = await serve("socket", "greets");
    const tester = testerOf([[server.end], [server.end]]);
    await Promise.all([tester.run(), tester.run()]);
    server.behaviour = "closes";
    tester.nowMs = 1_999;
    expect([await tester.run(), server.connections.length]).toEqual([["passed", "passed"], 1]);
    tester.nowMs += 2_000;
    expect(await tester.run()).toEqual(["closed", "closed"]);
  });

  test.each([
    ["an agent that is asked every second", false, 1_000],
    ["a command with long pauses", true, 60_000],
  ])("that has passed is repeated by %s only when the listener changes", async (_, hasOneCaller, pauseMs) => {
    const server = await serve("socket", "greets");
    const ends = [{ ...server.end, inodes: [1] }];
    const tester = testerOf([ends], true, hasOneCaller);
    for (let round = 0; round < 300; round++, tester.nowMs += pauseMs) expect(await tester.run()).toEqual(["passed"]);
    expect(server.connections).toHaveLength(1);
    server.behaviour = "closes";
    ends[0] = { ...server.end, inodes: [2] };
    expect(await tester.run()).toEqual(["closed"]);
  });

  test("is repeated only at the server for which a caller waits, and then waits as long as a control", async () => {
    const [healthy, starting] = [await serve("socket", "greets"), await serve("socket", "closes")];
    const tester = testerOf([[healthy.end], [starting.end]]);
    expect(await tester.run()).toEqual(["passed", "closed"]);
    starting.behaviour = "greets";
    tester.nowMs = 5_000;
    expect([await tester.run(), healthy.connections.length]).toEqual([["passed", "passed"], 1]);
    await tester.run(true);
    expect(tester.limitsMs).toEqual([250, 250, 1_000, 1_000, 1_000]);
  });
});
