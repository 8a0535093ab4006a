/** Streams that have too few copies, on three real NATS servers. */
import { join } from "node:path";
import { connect } from "nats";
import { it, vi } from "vitest";
import { keepStreamCopies } from "../../../src/cluster/bus/copy-keeper.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { surveyStreams } from "../../../src/cluster/bus/nats-survey.ts";
import { managedClusterName } from "../../../src/cluster/bus/stream-copies.ts";
import { restoreStream, saveStream } from "../../../src/cluster/bus/stream-snapshot.ts";
import { writeFaultOfPeer } from "../../../src/cluster/bus/write-fault.ts";
import { sleep } from "../../../src/runtime/retry.ts";
import { freePort } from "../../support/free-port.ts";
import { newNatsServer, startNatsServer, type TestNatsServer } from "../../support/nats-server.ts";
import { quietLog as log } from "../../support/tracker.ts";

vi.setConfig({ testTimeout: 240_000 });
const patiently = { timeout: 60_000, interval: 200 };
const accounts = `
accounts {
  BATON { jetstream: true, users: [{ user: baton, password: baton }] }
  SYSTEM { users: [{ user: system, password: system }] }
}
system_account: SYSTEM
no_auth_user: baton`;

/** A server's name is its index. `replicas`: the setting `store.replicas`. */
async function startStore(resources: AsyncDisposableStack, name: string, replicas: number, program?: string) {
  const routes = (await Promise.all([freePort(), freePort(), freePort()])).map((port) => `127.0.0.1:${port}`);
  const urls = JSON.stringify(routes.map((route) => `nats://${route}`));
  const starts = routes.map(async (route, index) => {
    const text = `server_name: "${index}"\ncluster { name: ${name}, listen: "${route}", routes: ${urls} }${accounts}`;
    return resources.use(await startNatsServer(undefined, text, undefined, program));
  });
  const servers = await Promise.all(starts);
  const bus = resources.use(connectBus({ servers: servers.flatMap((server) => server.servers), name: "test" }));
  const { signal } = resources.adopt(new AbortController(), (end) => end.abort());
  const connection = await bus.connection(signal);
  const { streams } = await connection.jetstreamManager({ checkAPI: false });
  const clock = { sleep: () => sleep(patiently.interval, signal) };
  const publish = (stream: string, msgID: string) =>
    vi.waitFor(() => connection.jetstream().publish(stream, msgID, { msgID }), patiently);
  // Only a complete cluster takes this stream.
  await vi.waitFor(() => streams.add({ name: "READY", num_replicas: 3 }), patiently);
  return {
    ...{ servers, connection, streams, signal, publish },
    keep: (leads: () => boolean) => void keepStreamCopies({ bus, replicas, leads, clock, log }, signal),
    status: async () =>
      (await surveyStreams(bus, replicas, signal)).streams.map(
        (one) => `${one.name} ${one.current.length} of ${one.wanted}`,
      ),
  };
}

it.concurrent("the leader raises baton's streams on the operator's servers to store.replicas (C1)", async ({
  expect,
}) => {
  await using resources = new AsyncDisposableStack();
  const { streams, publish, keep, status } = await startStore(resources, "own", 3);
  const names = ["BATON_AUDIT", "BATON_FLOWS", "FOREIGN", "KV_baton"];
  for (const name of names) {
    await streams.add({ name });
    await publish(name, "before");
  }
  const leads = vi.fn(() => false);
  keep(leads);
  await expect.poll(() => leads.mock.calls.length, patiently).toBeGreaterThan(1);
  await expect.poll(status, patiently).toEqual(["BATON_AUDIT 1 of 3", "BATON_FLOWS 1 of 1", "KV_baton 1 of 3"]);

  leads.mockReturnValue(true);
  await expect.poll(status, patiently).toEqual(["BATON_AUDIT 3 of 3", "BATON_FLOWS 1 of 1", "KV_baton 3 of 3"]);
  expect((await streams.info("FOREIGN")).config.num_replicas).toBe(1);
  for (const name of names) expect(await publish(name, "after")).toMatchObject({ seq: 2 });
});

it.skipIf(!newNatsServer).concurrent(
  "a restored stream that hangs when it is raised is a fault of one server, until that restarts (C1)",
  async ({ expect }) => {
    await using resources = new AsyncDisposableStack();
    const store = await startStore(resources, managedClusterName(1), 1, newNatsServer);
    const { servers, connection, streams, signal, publish, status } = store;
    const name = "BATON_FLOWS";
    const source = resources.use(await startNatsServer(undefined, undefined, undefined, newNatsServer));
    const single = resources.adopt(await connect({ servers: source.servers }), (open) => open.close());
    await (await single.jetstreamManager()).streams.add({ name });
    await single.jetstream().publish(name, "before");
    const file = join(source.storeDirectory, "snapshot");
    await restoreStream(connection, { saved: await saveStream(single, name, file, signal), file, replicas: 3 }, signal);
    await expect.poll(status, patiently).toEqual([`${name} 3 of 3`]);

    await streams.update(name, { num_replicas: 1 });
    const group = async () => (await streams.info(name)).cluster;
    await expect.poll(group, patiently).not.toHaveProperty("raft_group");
    await expect.poll(status, patiently).toEqual([`${name} 1 of 3`]);
    const holder = servers[Number((await group())?.leader)];
    const faults = () => Promise.all(servers.map(faultAt));
    expect(await faults()).toEqual([undefined, undefined, undefined]);

    store.keep(() => true);
    const fault = `${name} hangs while it gets more copies`;
    const hanging = [`${name} 1 of 3`, ...servers.map((server) => (server === holder ? fault : undefined))];
    // nats-server 2.15.1 hangs. A later version may not.
    const raised = [`${name} 3 of 3`, undefined, undefined, undefined];
    await expect.poll(async () => [...(await status()), ...(await faults())], patiently).toBeOneOf([hanging, raised]);

    await holder?.kill();
    await holder?.start();
    await expect.poll(status, patiently).toEqual([`${name} 3 of 3`]);
    expect(await faults()).toEqual([undefined, undefined, undefined]);
    expect(await publish(name, "after")).toMatchObject({ seq: 2 });

    await expect.poll(group, patiently).not.toHaveProperty("desired");
    await holder?.wipe();
    await expect.poll(async () => (await streams.getMessage(name, { seq: 1 })).string(), patiently).toBe("before");
  },
);

async function faultAt({ servers }: TestNatsServer): Promise<string | undefined> {
  const connection = await connect({ servers, user: "system", pass: "system" });
  return await writeFaultOfPeer(connection).finally(() => connection.close());
}
