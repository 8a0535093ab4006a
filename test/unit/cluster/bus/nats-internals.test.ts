import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { connect, NatsError } from "nats";
import { NodeTransport } from "nats/lib/src/node_transport.js";
import { expect, onTestFinished, test } from "vitest";
import { deafPort } from "../../../support/deaf-port.ts";

const members = () => [NatsError, NodeTransport.prototype].map((each) => Object.getOwnPropertyDescriptors(each));
const pristine = members();

async function listen(serve: (socket: Socket) => void) {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    sockets.push(socket);
    serve(socket);
  });
  const sockets: Socket[] = [];
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets };
}

function greet(socket: Socket) {
  socket.write('INFO {"version":"2.9.10","proto":1,"headers":true}\r\n');
  socket.on("data", (data) => data.includes("PING") && socket.write("PONG\r\n"));
}

test("the private parts that baton uses are those of nats 2.29.3", () => {
  expect(new NodeTransport().version).toBe("2.29.3");
});

test("importing baton's libraries changes nothing in nats", async () => {
  await import("../../../../src/sdk/events/subscription.ts");
  await import("../../../../src/cluster/bus/nats.ts");
  expect(members()).toEqual(pristine);
});

test("baton closes its own attempts that have timed out, and leaves an application's alone", async () => {
  const { BatonEvents } = await import("../../../../src/sdk/events/subscription.ts");
  const working = await listen(greet);
  const silentToBaton = await listen((socket) => socket.resume());
  const silentToApplication = await listen((socket) => socket.resume());
  const options = { noRandomize: true, timeout: 1_000, waitOnFirstConnect: true };
  const [own, events] = await Promise.all([
    connect({ ...options, servers: [silentToApplication.endpoint, working.endpoint] }),
    BatonEvents.connect([silentToBaton.endpoint, working.endpoint], options),
  ]);
  await expect.poll(() => silentToBaton.sockets[0]?.readableEnded, { timeout: 10_000 }).toBe(true);
  await own.flush();
  expect(silentToApplication.sockets[0]?.readableEnded).toBe(false);
  await Promise.all([own.close(), events.close()]);
});

test("an attempt whose packets are dropped leaves no socket behind (B9)", async () => {
  const { connectToNats } = await import("../../../../src/cluster/bus/nats-internals.ts");
  await using deaf = await deafPort();
  const failing = expect(connectToNats({ servers: `127.0.0.1:${deaf.port}`, timeout: 1_000 })).rejects.toThrow();
  await expect.poll(deaf.attempts, { timeout: 10_000, interval: 5 }).toHaveLength(1);
  await failing;
  await expect.poll(deaf.attempts, { timeout: 10_000 }).toEqual([]);
});

test("a connection is given up although its server reads nothing and its buffer is full", async () => {
  const { connectToNats } = await import("../../../../src/cluster/bus/nats-internals.ts");
  const server = await listen(greet);
  const connection = await connectToNats({ servers: server.endpoint, pingInterval: 300, reconnectTimeWait: 10 });
  onTestFinished(() => connection.close());
  server.sockets[0]?.pause();
  for (let megabytes = 0; megabytes < 32; megabytes++) connection.publish("large", new Uint8Array(1_000_000));
  await expect.poll(() => server.sockets.length, { timeout: 20_000 }).toBeGreaterThan(1);
});
