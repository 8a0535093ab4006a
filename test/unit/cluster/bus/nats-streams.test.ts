import type { NatsConnection } from "nats";
import { expect, it, vi } from "vitest";
import { createStream } from "../../../../src/cluster/bus/nats-streams.ts";
import { clusterCopies, managedClusterName } from "../../../../src/cluster/bus/stream-copies.ts";

it("asks for three copies of a stream if the connection reaches the control hosts only during the call", async () => {
  const add = vi.fn();
  // The client knows nothing about its server while it connects, and sends waiting requests afterwards.
  const connection = {
    info: undefined as object | undefined,
    async jetstreamManager() {
      this.info = { cluster: managedClusterName(1) };
      return { streams: { add } };
    },
  };
  const config = { name: "S", subjects: ["s"], maxAgeMs: 1_000, maxBytes: 1_000, duplicateWindowMs: 0, replicas: 1 };
  await createStream(connection as unknown as NatsConnection, config, "set");
  expect(add).toHaveBeenCalledWith(expect.objectContaining({ num_replicas: clusterCopies }));
});
