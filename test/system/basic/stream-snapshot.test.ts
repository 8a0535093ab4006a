/** Snapshots of streams, between two real servers. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AckPolicy, connect, type NatsConnection } from "nats";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { restoreStream, type SavedStream, saveStream, streamNames } from "../../../src/cluster/bus/stream-snapshot.ts";
import { SavedStore } from "../../../src/coordinator/control-hosts/saved-store.ts";
import { startNatsServer } from "../../support/nats-server.ts";

describe("the snapshot of a stream", () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-snapshot-"));
  const file = join(directory, "stream");
  const resources = new AsyncDisposableStack();
  const { signal } = new AbortController();
  const last = randomBytes(100_000);
  let source: NatsConnection;
  let saved: SavedStream;

  async function emptyServer(): Promise<NatsConnection> {
    const connection = await connect({ servers: resources.use(await startNatsServer()).servers });
    resources.defer(() => connection.close());
    return connection;
  }

  beforeAll(async () => {
    source = await emptyServer();
    const { streams, consumers } = await source.jetstreamManager();
    await streams.add({ name: "EVENTS", subjects: ["events"], max_msgs: 150 });
    for (let count = 1; count < 200; count++) await source.jetstream().publish("events", randomBytes(100_000));
    await source.jetstream().publish("events", last);
    await consumers.add("EVENTS", { durable_name: "reader", ack_policy: AckPolicy.Explicit });
    const first = await (await source.jetstream().consumers.get("EVENTS", "reader")).next();
    await first?.ackAck();
    saved = await saveStream(source, "EVENTS", file, signal);
  });

  afterAll(async () => {
    await resources.disposeAsync();
    rmSync(directory, { recursive: true });
  });

  it("gives another server the messages, their numbers, and the position of a durable consumer", async () => {
    const target = await emptyServer();
    await restoreStream(target, { saved, file, replicas: 1 }, signal);
    expect(await streamNames(target, signal)).toEqual(["EVENTS"]);
    const { streams } = await target.jetstreamManager();
    expect((await streams.info("EVENTS")).state).toMatchObject({ messages: 150, first_seq: 51, last_seq: 200 });
    expect(last.equals((await streams.getMessage("EVENTS", { seq: 200 })).data)).toBe(true);
    expect((await (await target.jetstream().consumers.get("EVENTS", "reader")).next())?.seq).toBe(52);
  });

  it("is sent again in a move of the store only if the server has lost it (C2)", async () => {
    const [store, target] = [new SavedStore(join(directory, "store")), await emptyServer()];
    await store.save(source, 1, signal);
    const sentBytes = async (): Promise<number> => {
      const before = target.stats().outBytes;
      await store.restore(target, { generation: 1, replicas: 1 }, signal);
      await store.verify(target);
      return target.stats().outBytes - before;
    };
    expect(await sentBytes()).toBeGreaterThan(15_000_000);
    expect(await sentBytes()).toBeLessThan(10_000);
    const { streams } = await target.jetstreamManager();
    await streams.delete("EVENTS");
    await streams.add({ name: "EVENTS" });
    await expect(sentBytes()).rejects.toThrow("lacks messages");
    expect(await sentBytes()).toBeGreaterThan(15_000_000);
  });

  it("is restored although the subject for its data has no subscriber at first, as in a cluster", async () => {
    const target = await emptyServer();
    const request = target.request.bind(target);
    const unheard = () => request("nobody");
    vi.spyOn(target, "request")
      .mockImplementationOnce(request)
      .mockImplementationOnce(unheard)
      .mockImplementationOnce(unheard);
    await restoreStream(target, { saved, file, replicas: 1 }, signal);
    const { streams } = await target.jetstreamManager();
    expect((await streams.info("EVENTS")).state).toMatchObject({ messages: 150, last_seq: 200 });
  });

  it("does not replace a stream", async () => {
    await expect(restoreStream(source, { saved, file, replicas: 1 }, signal)).rejects.toThrow(/already in use/);
  });

  it("names a stream that does not exist", async () => {
    await expect(saveStream(source, "OTHER", join(directory, "other"), signal)).rejects.toThrow(
      "could not save the stream OTHER: stream not found",
    );
  });

  it("is refused if its end is missing", async () => {
    truncateSync(file, statSync(file).size >> 1);
    await expect(restoreStream(await emptyServer(), { saved, file, replicas: 1 }, signal)).rejects.toThrow(
      "could not restore the stream EVENTS",
    );
  });
});
