/** A coordinator's streams on real NATS servers with little room, with much room, and with less than before. */
import { join } from "node:path";
import { connect, type StreamInfo } from "nats";
import { pino } from "pino";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createFlowStream } from "../../../src/cluster/bus/flow-stream.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { managedClusterName } from "../../../src/cluster/bus/stream-copies.ts";
import { roomTrialStream } from "../../../src/cluster/bus/stream-room.ts";
import { coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { SavedStore } from "../../../src/coordinator/control-hosts/saved-store.ts";
import { Publishing } from "../../../src/coordinator/events/publishing.ts";
import { connectionSubjects, connectionStreamName as history } from "../../../src/core/api/connection-events.ts";
import { flowSubjects } from "../../../src/core/flow/events.ts";
import { layoutOf } from "../../../src/core/flow/layout.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { retry } from "../../../src/runtime/retry.ts";
import { streamField, streamLimits } from "../../../src/tracker/setup.ts";
import { freePort } from "../../support/free-port.ts";
import { newNatsServer, startNatsServer } from "../../support/nats-server.ts";
import { temporaryDirectory } from "../../support/tracker.ts";
import { inSoak } from "../../support/variants.ts";

const mebibyte = 1_048_576;
const soon = { timeout: 60_000, interval: 100 };
const subject = "baton.connections.203-0-113-10.vm-a";
const all = { BATON_AUDIT: 64, BATON_CLUSTER: 64, BATON_CONNECTIONS: 256, BATON_FLOWS: 256, BATON_REMAPS: 64 };
const log = pino({ level: "silent" });
let cleanUp: AsyncDisposableStack;

beforeEach(() => {
  cleanUp = new AsyncDisposableStack();
});
afterEach(() => cleanUp.disposeAsync());

async function startServer(program: string | undefined, roomMiB: number, more = "") {
  const { path } = cleanUp.use(await temporaryDirectory());
  const storage = (size: number): string => `jetstream { store_dir: "${path}", max_file_store: ${size * mebibyte} }`;
  const server = cleanUp.use(await startNatsServer("127.0.0.1", storage(roomMiB) + more, "", program));
  const options = { servers: server.servers, maxReconnectAttempts: -1, reconnectTimeWait: 50 };
  const connection = cleanUp.adopt(await connect(options), (open) => open.close());
  const { streams } = await connection.jetstreamManager({ checkAPI: false });
  const infos = (): Promise<StreamInfo[]> => Array.fromAsync(streams.list());
  return {
    servers: server.servers,
    connection,
    streams,
    /** In MiB. */
    limits: async () =>
      Object.fromEntries(
        (await infos()).flatMap(({ config }) =>
          config.max_bytes > 0 ? [[config.name, config.max_bytes / mebibyte]] : [],
        ),
      ),
    messages: async (stream: string) => (await streams.info(stream)).state.messages,
    async restart(size: number) {
      await server.kill();
      await server.configure(storage(size));
      await server.start();
      await expect.poll(() => streams.names().next(), soon).toBeDefined();
    },
  };
}

/** The part of a coordinator that keeps the streams, and a tracker's creation of its own. */
function startServices(
  servers: string[],
  settings: object = { connectionEvents: true },
  store = { isOutOfStorage: false },
) {
  const base = { name: "c1", listen: ["127.0.0.1:1"], trackers: ["127.0.0.1:2"], fabric: ["10.77.0.0/24"] };
  const config = coordinatorConfigSchema.parse({ ...base, nats: { servers }, ...settings });
  const bus = connectBus({ servers, name: "test" });
  const metrics = { noteDrop() {}, noteRemap() {} };
  const parts = { config, bus, metrics, store, clock: systemClock, random: Math.random, log };
  const publishing = new Publishing({
    ...parts,
    processId: crypto.randomUUID(),
    layout: (to) => layoutOf(undefined, to),
  });
  const idle = { run: async () => {} };
  const running = publishing.run({ members: idle, lost: idle });
  const end = new AbortController();
  const flows = () => createFlowStream(bus, streamLimits(streamField.parse(undefined)), "set", end.signal);
  const tracking = retry(flows, { signal: end.signal, initialMs: 100, maxMs: 500, onError() {} }).catch(
    () => undefined,
  );
  const stack = cleanUp.use(new AsyncDisposableStack());
  stack.defer(async () => {
    end.abort();
    await publishing.end();
    await Promise.all([running, tracking]);
    await bus[Symbol.asyncDispose]();
  });
  const audit = () => publishing.feed.audit({ action: "address-added", entry: {}, atMs: Date.now() });
  return { publishing, audit, stop: () => stack.disposeAsync() };
}

describe.each([["the oldest", undefined], ...inSoak(["a new", newNatsServer])] as const)(
  "at %s nats-server",
  (_name, program) => {
    it("the first start and a later one need no more room than the manual's 704 MiB (T11)", async () => {
      const nats = await startServer(program, 704);
      for (const starts of [1, 2]) {
        const services = startServices(nats.servers);
        services.audit();
        await expect.poll(nats.limits, soon).toEqual(all);
        await expect.poll(() => nats.messages("BATON_AUDIT"), soon).toBe(starts);
        await expect.poll(() => services.publishing.trouble, soon).toBeUndefined();
        await services.stop();
      }
    });

    it("names the history if only that has no room (T11)", async () => {
      const services = startServices((await startServer(program, 600)).servers);
      await expect.poll(() => services.publishing.trouble, soon).toContain(`NATS has no room for ${history}`);
    });

    it("a stream without room stops no other, and is named (T11)", async () => {
      const nats = await startServer(program, 4_000);
      const audit = { name: "BATON_AUDIT", subjects: ["baton.audit.*"], max_bytes: 64 * mebibyte };
      await nats.streams.add(audit);
      // Neither the higher limit of the audit nor the stream of remaps fits.
      const services = startServices(nats.servers, {
        connectionEvents: true,
        store: { streamBytesMax: 5_000 * mebibyte },
      });
      for (let count = 0; count < 3; count++) services.audit();
      await expect
        .poll(nats.limits, soon)
        .toEqual({ BATON_AUDIT: 64, BATON_CLUSTER: 64, BATON_CONNECTIONS: 256, BATON_FLOWS: 256 });
      await expect.poll(() => nats.messages("BATON_AUDIT"), soon).toBe(3);
      await expect.poll(() => services.publishing.trouble, soon).toMatch(/NATS has no room for BATON_/);
    });

    it("the history grows only when the stream of flow events exists, into the room that is left", async () => {
      const nats = await startServer(program, 4_000);
      const { BATON_FLOWS: _later, ...first } = all;
      // Its subjects keep the stream of flow events from being created.
      await nats.streams.add({ name: "TAKEN", subjects: [flowSubjects] });
      startServices(nats.servers);
      await expect.poll(nats.limits, soon).toEqual(first);
      await nats.streams.update("TAKEN", { subjects: ["taken"], max_bytes: 2_000 * mebibyte });
      await expect.poll(nats.limits, soon).toEqual({ ...all, TAKEN: 2_000, [history]: 512 });
    });

    it("the history of an earlier version keeps its events, and grows with the room", async () => {
      const nats = await startServer(program, 4_000);
      await nats.streams.add({ name: history, subjects: [connectionSubjects], max_bytes: 256 * mebibyte });
      await nats.streams.add({ name: roomTrialStream, max_bytes: 3_000 * mebibyte });
      await nats.connection.jetstream().publish(subject, "{}");
      const first = startServices(nats.servers);
      await expect.poll(nats.limits, soon).toEqual({ ...all, [history]: 1_024 });
      expect((await nats.streams.info(history)).config.compression).toBe(program && "s2");
      await first.stop();

      // A coordinator without the setting adapts the limit too.
      startServices(nats.servers, {});
      await nats.restart(100_000);
      await expect.poll(nats.limits, soon).toEqual({ ...all, [history]: 8_192 });
      expect(await nats.messages(history)).toBe(1);
    });

    it("a configured size wins, until the setting is removed", async () => {
      const nats = await startServer(program, 4_000);
      for (const size of [undefined, 2, 2_000, 4, undefined]) {
        const connectionRetention = size && { maxBytes: size * mebibyte };
        const services = startServices(nats.servers, { connectionEvents: true, connectionRetention });
        await expect.poll(nats.limits, soon).toEqual({ ...all, [history]: size ?? 1_024 });
        expect((await nats.streams.info(history)).config.description === undefined).toBe(size !== undefined);
        await services.stop();
      }
    });

    it.each([750, ...inSoak(1_300)])(
      "all streams work after a restart with %i MiB instead of 4,000 (T11)",
      async (roomMiB) => {
        const nats = await startServer(program, 4_000);
        const first = startServices(nats.servers);
        await expect.poll(nats.limits, soon).toEqual({ ...all, [history]: 1_024 });
        await nats.connection.jetstream().publish(subject, "{}");
        await first.stop();
        await nats.restart(roomMiB);
        const services = startServices(nats.servers);
        services.audit();
        await expect.poll(async () => Object.keys(await nats.limits()).sort(), soon).toEqual(Object.keys(all));
        await expect.poll(() => nats.messages("BATON_AUDIT"), soon).toBe(1);
        await expect.poll(() => services.publishing.trouble, soon).toBeUndefined();
        expect(await nats.messages(history)).toBe(1);
      },
    );
  },
);

describe.skipIf(!newNatsServer)("a history that is larger than the room", () => {
  it("gives way to the store, and keeps its newest events (T11)", async () => {
    const nats = await startServer(newNatsServer, 4_000);
    const bucket = await NatsKvBucket.open(nats.connection, 1);
    startServices(nats.servers, undefined, bucket);
    await expect.poll(nats.limits, soon).toEqual({ ...all, [history]: 1_024 });
    const batch = Buffer.alloc(mebibyte / 2, "x");
    for (let count = 0; count < 700; count++) await nats.connection.jetstream().publish(subject, batch);
    await nats.restart(320);
    const write = () => bucket.create(crypto.randomUUID(), batch, AbortSignal.timeout(500)).catch(() => undefined);
    await expect.poll(async () => (await write())?.kind, soon).toBe("created");
    const { first_seq, last_seq, messages } = (await nats.streams.info(history)).state;
    expect([first_seq > 1, last_seq, messages > 500]).toEqual([true, 700, true]);
  });

  it("moves with the store to a server that has room only for its events", async () => {
    const [large, small] = [await startServer(newNatsServer, 4_000), await startServer(newNatsServer, 704)];
    const services = startServices(large.servers);
    await expect.poll(large.limits, soon).toEqual({ ...all, [history]: 1_024 });
    await large.connection.jetstream().publish(subject, "{}");
    await services.stop();
    const saved = new SavedStore(join(cleanUp.use(await temporaryDirectory()).path, "saved"));
    const signal = AbortSignal.timeout(soon.timeout);
    await saved.save(large.connection, 1, signal);
    await saved.restore(small.connection, { generation: 1, replicas: 1 }, signal);
    expect([await small.limits(), await small.messages(history)]).toEqual([all, 1]);

    await small.restart(4_000);
    startServices(small.servers, {});
    await expect.poll(small.limits, soon).toEqual({ ...all, [history]: 1_024 });
  });
});

it.skipIf(!newNatsServer)("three coordinators size the history of three servers by the smallest", async () => {
  const routes = (await Promise.all([freePort(), freePort(), freePort()])).map((port) => `127.0.0.1:${port}`);
  const urls = JSON.stringify(routes.map((route) => `nats://${route}`));
  const hosts = await Promise.all(
    [100_000, 4_000, 100_000].map((roomMiB, index) => {
      const cluster = `cluster { name: ${managedClusterName(1)}, listen: "${routes[index]}", routes: ${urls} }`;
      return startServer(newNatsServer, roomMiB, `\nserver_name: "s${index}"\n${cluster}`);
    }),
  );
  for (const [index, { servers }] of hosts.entries()) startServices(servers, index === 0 ? undefined : {});
  await expect
    .poll(() => hosts[0]?.limits(), { timeout: 120_000, interval: 500 })
    .toEqual({ ...all, [history]: 1_024 });
  expect((await hosts[0]?.streams.info(history))?.config.num_replicas).toBe(3);
});
