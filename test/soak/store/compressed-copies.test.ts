/** A compressed stream gets three copies in each of baton's ways. Every copy must stay readable after its server is killed. */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { expect, it, vi } from "vitest";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { createStream, deleteStream, managerOf, readMessage } from "../../../src/cluster/bus/nats-streams.ts";
import { raiseReplicas, streamsLackingCopies } from "../../../src/cluster/bus/stream-copies.ts";
import { restoreStream, saveStream } from "../../../src/cluster/bus/stream-snapshot.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { startNatsTrio } from "../../support/nats-trio.ts";

const { signal } = new AbortController();
const patiently = { timeout: 90_000, interval: 200 };
const name = "BATON_NUMBERS";
const config = {
  name,
  subjects: ["numbers"],
  maxAgeMs: 3_600_000,
  maxBytes: 64 * 1024 ** 2,
  duplicateWindowMs: 600_000,
  isCompressed: true,
};

const ways: Record<string, (connection: NatsConnection) => Promise<unknown>> = {
  "a new configuration": (connection) => createStream(connection, { ...config, replicas: 3 }, "set"),
  "added copies": (connection) => raiseReplicas(connection, name, 3),
  async "a restore"(connection) {
    await using directory = await mkdtempDisposable(join(tmpdir(), "baton-stream-"));
    const file = join(directory.path, "snapshot");
    const saved = await saveStream(connection, name, file, signal);
    await deleteStream(connection, name);
    await restoreStream(connection, { saved, file, replicas: 3 }, signal);
  },
};

it.skipIf(!newNatsServer).each(Object.entries(ways))(
  "after %s, a compressed stream survives two kills of all its servers",
  { timeout: 600_000 },
  async (_way, addCopies) => {
    await using trio = await startNatsTrio(newNatsServer ?? "");
    await using bus = connectBus({ servers: trio.servers.flatMap(({ servers }) => servers), name: "publisher" });
    const eventually = <T>(action: (connection: NatsConnection) => Promise<T>): Promise<T> =>
      vi.waitFor(async () => action(await bus.connection(signal)), patiently);
    const compression = (): Promise<string | undefined> =>
      eventually(async (connection) => (await (await managerOf(connection)).streams.info(name)).config.compression);
    const published: number[] = [];
    const publishSome = async (): Promise<void> => {
      for (let left = 5; left > 0; left--) {
        const number = published.push(published.length + 1);
        await eventually(() => bus.publish("numbers", Uint8Array.of(number), { messageId: String(number), signal }));
      }
      await eventually(async (connection) => expect(await streamsLackingCopies(connection)).toEqual([]));
    };
    await eventually((connection) => createStream(connection, { ...config, replicas: 1 }, "set"));
    expect(await compression()).toBe("s2");
    await publishSome();

    await addCopies(await bus.connection(signal));
    await publishSome();
    expect(await compression()).toBe("none");
    for (let kills = 0; kills < 2; kills++) {
      await Promise.all(trio.servers.map((server) => server.kill()));
      await Promise.all(trio.servers.map((server) => server.start()));
      await publishSome();
    }

    for (const number of published) {
      const message = await eventually((connection) => readMessage(connection, name, { seq: number }));
      expect(message?.data[0]).toBe(number);
    }
  },
);
