/** Which servers `BatonEvents.connect` tries. The only sockets are those of a server that the test starts. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { expect, it, onTestFinished, vi } from "vitest";
import { ServerPool } from "../../../../src/cluster/bus/server-pool.ts";
import { PersonEndpoints } from "../../../../src/cluster/rpc/client/person-endpoints.ts";
import { KnownEndpoints } from "../../../../src/cluster/rpc/known-endpoints.ts";
import { Enrolment } from "../../../../src/coordinator/authority/enrolment.ts";
import { BatonEvents } from "../../../../src/sdk/events/events.ts";
import { MemoryConnection, MemoryServer } from "./memory-connection.ts";

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "baton-connect-"));
  onTestFinished(() => {
    rmSync(directory, { recursive: true });
    vi.unstubAllEnvs();
    vi.restoreAllMocks();
  });
  for (const name of ["BATON_DIRECTORY", "HOME", "XDG_CONFIG_HOME"]) vi.stubEnv(name, directory);
  for (const name of ["BATON_IDENTITY", "BATON_ENDPOINT", "BATON_NATS_SERVERS"]) vi.stubEnv(name, undefined);
  return directory;
}

it("without an identity, it connects to the given servers, or to those of the environment", async () => {
  newDirectory();
  const names: string[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => undefined).write('INFO {"version":"2.9.10","proto":1,"headers":true}\r\n');
    socket.on("data", (data) => {
      names.push(...(/"name":"(.*?)"/.exec(String(data))?.slice(1) ?? []));
      if (data.includes("PING")) socket.write("PONG\r\n");
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const interval = vi.spyOn(globalThis, "setInterval");
  await (await BatonEvents.connect(`${endpoint} , ${endpoint}`)).close();
  // The probes of a server that has lost the others.
  expect(interval).toHaveBeenCalledWith(expect.any(Function), 10_000);
  await (await BatonEvents.connect([endpoint], { name: "second" })).close();
  vi.stubEnv("BATON_NATS_SERVERS", endpoint);
  await (await BatonEvents.connect({ name: "third" })).close();
  expect(names).toEqual(["baton/events", "second", "third"]);
});

/** The coordinators name `learnt` after a moment. Only the server "good:4222" takes a connection. */
async function withIdentity(learnt: readonly string[]) {
  const identity = join(newDirectory(), "ann.json");
  const enrolment = await Enrolment.begin({
    cluster: "test",
    plainAccepted: false,
    coordinators: ["unix:/none"],
    nowMs: Date.now(),
  });
  writeFileSync(identity, JSON.stringify(await enrolment.enrol({ role: "view", name: "ann" })), { mode: 0o600 });
  const known = vi.spyOn(KnownEndpoints.prototype, "all").mockReturnValue([]);
  vi.spyOn(PersonEndpoints.prototype, "begin").mockImplementation(async () => {
    await new Promise((resolve) => setImmediate(resolve));
    known.mockReturnValue(learnt);
  });
  const tried: string[] = [];
  const connect = vi.spyOn(ServerPool.prototype, "connect").mockImplementation(async function (
    this: ServerPool,
    options,
  ) {
    tried.push(this.servers.join());
    if (!this.servers.includes("good:4222")) throw new Error("refused");
    return new MemoryConnection(new MemoryServer(), options.inboxPrefix) as unknown as NatsConnection;
  });
  return { identity, tried, connect, disposed: vi.spyOn(PersonEndpoints.prototype, Symbol.dispose) };
}

it.each([
  ["good:4222", ["later:4222"], ["good:4222"]],
  ["", ["good:4222"], ["good:4222"]],
  ["bad:4222", ["bad:4222", "good:4222"], ["bad:4222", "bad:4222,good:4222"]],
])("with an identity and the servers %j, it learns %j and tries %j", async (servers, learnt, wanted) => {
  const { identity, tried, connect, disposed } = await withIdentity(learnt);
  const events = await BatonEvents.connect(servers, { identity });
  expect([tried, disposed.mock.calls.length]).toEqual([wanted, 0]);
  expect(connect).toHaveBeenLastCalledWith(
    expect.objectContaining({ inboxPrefix: "_INBOX.view.ann", ignoreAuthErrorAbort: false }),
  );
  await events.close();
  expect(disposed).toHaveBeenCalledOnce();
});

it.each([
  ["", "no NATS server is known", []],
  ["bad:4222", "refused", ["bad:4222"]],
])("with an identity and the servers %j, it fails if it learns no other: %s", async (servers, message, wanted) => {
  const { identity, tried, disposed } = await withIdentity([]);
  await expect(BatonEvents.connect(servers, { identity })).rejects.toThrow(message);
  expect([tried, disposed.mock.calls.length]).toEqual([wanted, 1]);
});
