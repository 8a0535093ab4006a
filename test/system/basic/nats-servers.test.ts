/** The bus follows the NATS servers that its identity learns. */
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
  let isSilent = false;
  const relay = createServer((client) => {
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
