import { type NatsConnection, NatsError } from "nats";
import { expect, it, vi } from "vitest";
import { createStream } from "../../../../src/cluster/bus/nats-streams.ts";
import { clusterCopies, managedClusterName, replicasAt } from "../../../../src/cluster/bus/stream-copies.ts";

const notFound = Object.assign(new NatsError("stream not found", "404"), { api_error: { err_code: 10_059 } });
const config = { name: "S", subjects: ["s"], maxAgeMs: 1_000, maxBytes: 1_000, duplicateWindowMs: 0, replicas: 1 };

/** The client knows nothing about its server while it connects, and sends waiting requests afterwards. */
function reconnecting(add: unknown = vi.fn()) {
  const connection = {
    info: undefined as object | undefined,
    async jetstreamManager() {
      await Promise.resolve();
      this.info = { cluster: managedClusterName(1) };
      return { streams: { add, info: () => Promise.reject(notFound) } };
    },
  };
  return connection as unknown as NatsConnection;
}

it("asks for three copies of a stream if the connection reaches the control hosts only during the call", async () => {
  const add = vi.fn(async (config: object) => ({ config }));
  await createStream(reconnecting(add), config, "set");
  expect(add).toHaveBeenCalledWith(expect.objectContaining({ num_replicas: clusterCopies }));
});

it.each([
  ["2.15.1", 1, "s2"],
  ["2.15.1", 3, "none"],
  ["2.9.10", 3, undefined],
])(
  "with nats-server %s, a compressible stream with %d copies has the compression %s",
  async (version, replicas, wanted) => {
    const add = vi.fn(async (config: { compression?: string }) => ({ config }));
    const streams = { add, info: () => Promise.reject(notFound) };
    const connection = { info: { version }, jetstreamManager: async () => ({ streams }) } as unknown as NatsConnection;
    await createStream(connection, { ...config, replicas, isCompressed: true }, "set");
    expect(add.mock.calls.map(([sent]) => sent.compression)).toEqual([wanted]);
  },
);

it("waits for the server before it decides the number of copies", async () => {
  expect(await replicasAt(reconnecting(), 1)).toBe(clusterCopies);
});
