import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, expect, it } from "vitest";
import { callerOf } from "../../../../src/cluster/reach/callers.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { type Need, roundMs } from "../../../../src/core/reach/needs.ts";

const { signal } = new AbortController();
/** For calls that must time out. */
const shortMs = 2_000;
const patientMs = 30_000;

async function listen(serve: (socket: Socket) => void): Promise<Disposable & { readonly endpoint: string }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket.on("error", () => undefined));
    serve(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

async function freeEndpoint(): Promise<string> {
  using server = await listen(() => undefined);
  return server.endpoint;
}

async function grpcServer(): Promise<AsyncDisposable & { readonly endpoint: string }> {
  const endpoint = await freeEndpoint();
  const server = await serveGrpc({ endpoints: [endpoint], services: [], signal, ready: () => false });
  return { endpoint, [Symbol.asyncDispose]: async () => await server[Symbol.asyncDispose]() };
}

/** Passes nothing more in one direction after a lost part, as TCP does when its segments are lost. */
function narrowPath(endpoint: string, narrow: "requests" | "answers", isLost = (bytes: number) => bytes > 1_400) {
  return listen((client) => {
    const server = connect(Number(endpoint.split(":")[1]), "127.0.0.1").on("error", () => undefined);
    const [from, to] = narrow === "requests" ? [client, server] : [server, client];
    let isStuck = false;
    from.on("data", (bytes: Buffer) => {
      isStuck ||= isLost(bytes.length);
      if (!isStuck) to.write(bytes);
    });
    to.pipe(from);
    client.on("close", () => server.destroy());
  });
}

async function callOnce(service: Need["service"], endpoint: string, deadlineMs: number) {
  const need = { service, endpoint, rounds: 1 };
  using caller = callerOf(need, deadlineMs);
  return await caller.call(need, signal);
}

describe.concurrent("a call to a needed service", { timeout: 60_000 }, () => {
  it("reaches a server that is not ready, also on the kept connection", async () => {
    await using server = await grpcServer();
    const need = { service: "tracker", endpoint: server.endpoint, rounds: 1 } as const;
    using caller = callerOf(need, patientMs);
    expect([await caller.call(need, signal), await caller.call(need, signal)]).toEqual([undefined, undefined]);
  });

  it.each(["tracker", "nats"] as const)("names a refusal at the port of a %s", async (service) => {
    expect(await callOnce(service, await freeEndpoint(), patientMs)).toBe("refused");
  });

  it.each(["tracker", "nats"] as const)("does not reach a %s that accepts and does nothing", async (service) => {
    using server = await listen(() => undefined);
    expect(await callOnce(service, server.endpoint, shortMs)).toBe("no-answer");
  });

  it.each(["requests", "answers"] as const)("names a path that loses large %s", async (direction) => {
    await using server = await grpcServer();
    using path = await narrowPath(server.endpoint, direction);
    expect(await callOnce("tracker", path.endpoint, 2 * shortMs)).toBe("large-packets");
  });

  it("sends only pings on the kept connection, and finds a loss of large packets within a minute", async () => {
    await using server = await grpcServer();
    let bytesMax = Number.POSITIVE_INFINITY;
    using path = await narrowPath(server.endpoint, "requests", (bytes) => bytes > bytesMax);
    const need = { service: "tracker", endpoint: path.endpoint, rounds: 1 } as const;
    using caller = callerOf(need, 2 * shortMs);
    expect(await caller.call(need, signal)).toBeUndefined();
    // Two frames of a ping or its answer fit. A call does not.
    bytesMax = 34;
    for (let round = 1; round < 60_000 / roundMs; round++) expect(await caller.call(need, signal)).toBeUndefined();
    bytesMax = 1_400;
    expect([await caller.call(need, signal), await caller.call(need, signal)]).toEqual(["no-answer", "large-packets"]);
  });

  it.each(["requests", "answers"] as const)("fails in the next round after all %s are lost", async (direction) => {
    await using server = await grpcServer();
    let isClosed = false;
    using path = await narrowPath(server.endpoint, direction, () => isClosed);
    const need = { service: "tracker", endpoint: path.endpoint, rounds: 1 } as const;
    using caller = callerOf(need, 2 * shortMs);
    expect(await caller.call(need, signal)).toBeUndefined();
    isClosed = true;
    expect(await caller.call(need, signal)).toBe("no-answer");
  });

  it("fails in the next round after the server has stopped", async () => {
    await using running = new AsyncDisposableStack();
    const need = { service: "tracker", endpoint: running.use(await grpcServer()).endpoint, rounds: 1 } as const;
    using caller = callerOf(need, patientMs);
    expect(await caller.call(need, signal)).toBeUndefined();
    await running.disposeAsync();
    expect([await caller.call(need, signal), await caller.call(need, signal)]).toEqual(["no-answer", "refused"]);
  });

  it("reaches a NATS server by its greeting", async () => {
    using server = await listen((socket) => socket.write('INFO {"server_id":"a"}\r\n'));
    expect(await callOnce("spare-nats", server.endpoint, patientMs)).toBeUndefined();
  });
});
