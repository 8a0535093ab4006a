/** The bus follows the NATS servers that its identity learns, and keeps one connection when they are slow. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it } from "vitest";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { testAuthority, testIdentity } from "../../support/identities.ts";
import { natsServerInstalled, startNatsServer } from "../../support/nats-server.ts";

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
