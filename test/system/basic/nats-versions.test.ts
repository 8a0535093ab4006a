/** What differs with a new nats-server: the limit of consumers, and the subjects of flow control and acknowledgements. */
import { AckPolicy, type NatsConnection } from "nats";
import { pino } from "pino";
import { describe, expect, it, onTestFinished } from "vitest";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { keepConsumerLimits } from "../../../src/cluster/bus/consumer-limit.ts";
import { createFlowStream } from "../../../src/cluster/bus/flow-stream.ts";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { flowStreamName, flowSubject } from "../../../src/core/flow/events.ts";
import { newNatsServer, startNatsServer } from "../../support/nats-server.ts";
import { type SecureNats, startSecureNats } from "../../support/secure-nats.ts";

const { signal } = new AbortController();
const soon = { timeout: 40_000 };
const streams = [flowStreamName, "KV_baton", "KV_baton_access"];
/** More than a server sends before it waits for flow control. */
const [messages, messageBytes] = [100, 60_000];

async function createStreams(bus: NatsBus): Promise<void> {
  await createFlowStream(
    bus,
    { maxAgeMs: 600_000, maxBytes: 50_000_000, keepsMaxBytes: true, replicas: 1 },
    "set",
    signal,
  );
  for (const name of ["baton", "baton_access"]) await NatsKvBucket.open(await bus.connection(signal), 1, name);
}

async function addConsumers(connection: NatsConnection, stream: string, count: number): Promise<void> {
  const { consumers } = await connection.jetstreamManager();
  const consumer = { ack_policy: AckPolicy.None, mem_storage: true, inactive_threshold: 60e9 };
  for (let made = 0; made < count; made++) await consumers.add(stream, consumer);
}

async function limitsOf(connection: NatsConnection): Promise<number[]> {
  const manager = await connection.jetstreamManager();
  return await Promise.all(streams.map(async (name) => (await manager.streams.info(name)).config.max_consumers));
}

describe.skipIf(!newNatsServer)("with the nats-server of bin/get-nats-server", () => {
  it("a new stream and a new bucket take more than 1,000 consumers", async () => {
    await using server = await startNatsServer("127.0.0.1", undefined, undefined, newNatsServer);
    await using bus = connectBus({ servers: server.servers, name: "coordinator" });
    await createStreams(bus);
    const connection = await bus.connection(signal);
    for (const stream of [flowStreamName, "KV_baton"]) await addConsumers(connection, stream, 1_001);
    expect(await limitsOf(connection)).toEqual(streams.map(() => 1_000_000));
  });

  it("a running coordinator raises the limits of an older server's streams, and that server can open them again", async () => {
    await using server = await startNatsServer();
    await using bus = connectBus({ servers: server.servers, name: "coordinator" });
    await createStreams(bus);
    const connection = await bus.connection(signal);
    await bus.publish(flowSubject(0), Buffer.from("kept"), { messageId: "1", signal });
    const restartAs = async (program: string): Promise<void> => {
      await server.kill();
      server.program = program;
      await server.start();
      await expect.poll(() => limitsOf(connection), soon).toBeDefined();
    };
    const old = server.program;
    await restartAs(newNatsServer ?? "");

    const stop = new AbortController();
    const keeping = keepConsumerLimits(bus, pino({ level: "silent" }), stop.signal);
    onTestFinished(() => stop.abort());
    await expect.poll(() => limitsOf(connection), soon).toEqual(streams.map(() => 1_000_000));
    stop.abort();
    await keeping;

    await restartAs(old);
    await createStreams(bus);
    expect(String(Buffer.from((await bus.messageAt(flowStreamName, 1n, signal))?.data ?? []))).toBe("kept");
  });

  it("an account's own limit of consumers stays", async () => {
    const account = `accounts { A { jetstream { max_consumers: 5 }, users: [{ user: a, password: a }] } }\nno_auth_user: a\n`;
    await using server = await startNatsServer("127.0.0.1", account, undefined, newNatsServer);
    await using bus = connectBus({ servers: server.servers, name: "coordinator" });
    await createStreams(bus);
    await addConsumers(await bus.connection(signal), flowStreamName, 5);
    const wanted = { stream: flowStreamName, subject: flowSubject(0), from: 1n, batchMax: 1, signal };
    await expect(bus.consume(wanted).next()).rejects.toThrow(/raise max_consumers/);
  });

  /** `edit` changes the permissions. */
  async function filledServer(edit: (text: string) => string = (text) => text): Promise<SecureNats> {
    const nats = await startSecureNats(
      (users, tls) => `${edit(natsConfiguration(users, "refused", tls))}feature_flags { js_ack_fc_v2: true }\n`,
      newNatsServer,
    );
    onTestFinished(() => nats[Symbol.asyncDispose]());
    await using bus = nats.bus("coordinator");
    await createStreams(bus);
    const jetstream = (await nats.connection("coordinator")).jetstream();
    for (let n = 0; n < messages; n++)
      for (const subject of [flowSubject(0), `$KV.baton.epoch.${n}`])
        await jetstream.publish(subject, new Uint8Array(messageBytes));
    return nats;
  }

  async function readAll(bus: NatsBus): Promise<number> {
    let read = 0;
    const wanted = { stream: flowStreamName, subject: flowSubject(0), from: 1n, batchMax: 10 };
    for await (const batch of bus.consume({ ...wanted, signal: AbortSignal.timeout(soon.timeout) })) {
      read += batch.length;
      if (read === messages) break;
    }
    return read;
  }

  it("members answer flow control and acknowledge on the subjects with domain and account", async () => {
    const nats = await filledServer();
    await using tracker = nats.bus("tracker");
    expect(await readAll(tracker)).toBe(messages);

    const bucket = await NatsKvBucket.bind(await tracker.connection(signal));
    const complete = new AbortController();
    const keys: string[] = [];
    await bucket.watch(
      ({ key }) => keys.push(key),
      () => complete.abort(),
      complete.signal,
    );
    expect(keys).toHaveLength(messages);
    expect(tracker.trouble).toBeUndefined();

    const person = await nats.connection("view");
    const { consumers } = await person.jetstreamManager();
    await consumers.add(flowStreamName, { durable_name: "mine", ack_policy: AckPolicy.Explicit });
    const message = await (await person.jetstream().consumers.get(flowStreamName, "mine")).next();
    expect(message?.info.account_hash).not.toBe("");
    expect(await message?.ackAck()).toBe(true);
  });

  it("a tracker whose flow control is not permitted fails, logs the cause and shows it", async () => {
    const nats = await filledServer((text) => text.replaceAll("$JS.FC.*.*.", "$JS.FC.other.*."));
    const logged: string[] = [];
    await using tracker = nats.bus("tracker", pino({ level: "error" }, { write: (line) => void logged.push(line) }));
    const cause = /does not permit this member to publish on \$JS\.FC\..*BATON_FLOWS.*upgrade the coordinator/;
    await expect(readAll(tracker)).rejects.toThrow(cause);
    expect(tracker.trouble).toMatch(cause);
    expect(logged).toEqual([expect.stringMatching(cause)]);
  });
});
