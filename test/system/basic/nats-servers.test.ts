/** The bus follows the NATS servers that its identity learns, leaves one that does no work, and keeps one connection when they are slow. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it, vi } from "vitest";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { flowSubject } from "../../../src/core/flow/events.ts";
import { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import { testAuthority, testIdentity } from "../../support/identities.ts";
import { natsServerInstalled, newNatsServer, startNatsServer } from "../../support/nats-server.ts";
import { startNatsTrio } from "../../support/nats-trio.ts";
import { flowStream, Speaker } from "../../support/tracker.ts";

const { signal } = new AbortController();

/** Leads to a server until it falls silent. From then on it passes nothing, and closes nothing. */
async function relayTo(port: number) {
  const sockets: Socket[] = [];
  const unanswered: Socket[] = [];
  let isSilent = false;
  const relay = createServer((client) => {
    if (isSilent) unanswered.push(client.resume());
    const pair = isSilent ? [client] : [client, connect(port, "127.0.0.1")];
    for (const socket of pair) sockets.push(socket.on("error", () => undefined));
    pair[1]?.pipe(client).pipe(pair[1]);
  }).listen(0, "127.0.0.1");
  await once(relay, "listening");
  return {
    endpoint: `127.0.0.1:${(relay.address() as AddressInfo).port}`,
    silence() {
      isSilent = true;
      for (const socket of sockets) socket.unpipe();
    },
    /** Closes all connections. Leaves the next one unanswered, and serves the later ones. */
    async missNext() {
      isSilent = true;
      for (const socket of sockets) socket.destroy();
      await once(relay, "connection");
      isSilent = false;
    },
    /** Greets the unanswered clients and closes their connections, as a server does if no key comes in time. */
    async greetLate() {
      for (const socket of unanswered.filter(({ closed }) => !closed)) await once(socket.end("INFO {}\r\n"), "close");
    },
    [Symbol.dispose]() {
      for (const socket of sockets) socket.destroy();
      relay.close();
    },
  };
}

const portOf = async (bus: NatsBus) => (bus.connected ? (await bus.connection(signal)).info?.port : undefined);

it.skipIf(!natsServerInstalled)(
  "a bus leaves a silent server for one that it has learnt since it connected",
  async () => {
    await using first = await startNatsServer();
    await using second = await startNatsServer();
    using relay = await relayTo(first.port);
    const identity = await testIdentity(await testAuthority(), {
      role: "agent",
      name: "vm-a",
      trust: { plainAccepted: true, revoked: [] },
    });
    const options = { servers: [relay.endpoint], learns: true, name: "test", identity };
    await using bus = connectBus(options);
    await expect.poll(() => portOf(bus), { timeout: 20_000 }).toBe(first.port);
    const nats = [relay.endpoint, ...second.servers];
    knownEndpoints(identity).learn({ coordinators: [], trackers: [], seeds: [], nats }, Date.now());
    relay.silence();
    await expect.poll(() => portOf(bus), { timeout: 20_000 }).toBe(second.port);
    await using restarted = connectBus(options);
    await expect.poll(() => portOf(restarted), { timeout: 4_500 }).toBe(second.port);
  },
);

it.skipIf(!natsServerInstalled)("a server that greets too late does not give a bus a second connection", async () => {
  await using server = await startNatsServer();
  using relay = await relayTo(server.port);
  await using bus = connectBus({ servers: [relay.endpoint], name: "test" });
  const connection = await bus.connection(signal);
  const changes: boolean[] = [];
  const received: number[] = [];
  using _status = bus.onStatus((connected) => changes.push(connected));
  using _listener = bus.listen("numbers", (data) => received.push(...data));

  await relay.missNext();
  await expect.poll(() => bus.connected, { timeout: 20_000 }).toBe(true);
  await relay.greetLate();

  const numbers = Array.from({ length: 200 }, (_, number) => number);
  for (const number of numbers) {
    connection.publish("numbers", Uint8Array.of(number));
    await connection.flush();
  }
  expect({ changes, received }).toEqual({ changes: [false, true], received: numbers });
});

it.skipIf(!newNatsServer)(
  "clients leave a server that has lost the majority, and stay where they are if no server has one (B10)",
  { timeout: 300_000 },
  async () => {
    const patiently = { timeout: 90_000, interval: 200 };
    await using trio = await startNatsTrio(newNatsServer ?? "");
    const [lone, ...others] = trio.servers;
    if (lone === undefined) throw new Error("there is no server");
    // Each client is given only this server, which names the others.
    await using bus = connectBus({ servers: lone.servers, name: "publisher" });
    await vi.waitFor(() => bus.ensureStream({ ...flowStream, replicas: 3 }, signal), patiently);
    await using events = await BatonEvents.connect(lone.servers, { noRandomize: true });
    const received: number[] = [];
    const reading = (async () => {
      for await (const { sequence } of events.flows({ from: "all" })) received.push(Number(sequence));
    })();
    const publish = (messageId: string) => bus.publish(flowSubject(1), Uint8Array.of(1), { messageId, signal });
    const tick = async (boot: string): Promise<number> =>
      Number(await vi.waitFor(() => new Speaker(bus, signal, { boot }).say({ kind: "tick" }), patiently));
    const first = await tick("a");
    await expect.poll(() => received, patiently).toEqual([first]);

    trio.isolate(lone);
    const second = await tick("b");
    expect(others.map(({ port }) => port)).toContain(await portOf(bus));
    await expect.poll(() => received, patiently).toEqual([first, second]);
    await events.close();
    await reading;

    const connection = await bus.connection(signal);
    const { cluster } = await (await connection.jetstreamManager()).streams.info(flowStream.name);
    const changes: (string | undefined)[] = [];
    using _status = bus.onStatus((connected) => changes.push(connected ? connection.info?.server_name : "lost"));
    for (const server of others) trio.isolate(server);
    // A leader answers probes until it notices that it is alone. So the bus may move once, and only to that server.
    const isStalled = async (): Promise<boolean> => {
      await expect(publish("without a majority")).rejects.toThrow();
      return bus.isStalled;
    };
    await expect.poll(isStalled, patiently).toBe(true);
    await expect(publish("after a search for another server")).rejects.toThrow();
    expect([[], ["lost", cluster?.leader]]).toContainEqual(changes);
  },
);
