import { type NatsConnection, NatsError } from "nats";
import { expect, test, vi } from "vitest";
import { NatsKvBucket } from "../../../../src/cluster/bus/nats-kv.ts";

const signal = AbortSignal.timeout(10_000);
const apiError = (code: number): NatsError => {
  const error = new NatsError("refused", "400");
  error.api_error = { code: 400, err_code: code, description: "refused" };
  return error;
};

/**
 * A replicated bucket whose first answer is lost, and whose replicas do not have the new value yet: a direct read finds
 * nothing, only the leader of the stream has it.
 */
function laggingBucket(stored: (own: Uint8Array) => Uint8Array): NatsConnection {
  let written: Uint8Array | undefined;
  const kv = {
    put: async (_key: string, value: Uint8Array) => {
      if (written !== undefined) throw apiError(10071);
      written = stored(value);
      throw new NatsError("timeout", "TIMEOUT");
    },
    get: async () => null,
  };
  let reads = 0;
  const getMessage = async () => {
    if (++reads === 1) throw new NatsError("timeout", "TIMEOUT");
    return { data: written, seq: 7 };
  };
  return {
    jetstream: () => ({ views: { kv: async () => kv } }),
    jetstreamManager: async () => ({ streams: { getMessage } }),
  } as unknown as NatsConnection;
}

test("a writer whose answer was lost recognises its own key, although replicas do not have it yet (F4)", async () => {
  const bucket = await NatsKvBucket.open(
    laggingBucket((own) => own),
    3,
  );
  expect(await bucket.create("lease.1", Buffer.from("mine"), signal)).toEqual({ kind: "created" });
});

test("a writer whose answer was lost learns that another one has created the key (F4)", async () => {
  const bucket = await NatsKvBucket.open(
    laggingBucket(() => Buffer.from("theirs")),
    3,
  );
  expect(await bucket.create("lease.1", Buffer.from("mine"), signal)).toEqual({ kind: "taken" });
});

test.each([
  [{ version: "2.9.10", cluster: "c" }, 0],
  [{ version: "2.10.27", cluster: "c" }, 1],
])("the marker of a removed key is purged only where that can't empty the store: %o", async (info, purges) => {
  const changes = Object.assign([{ key: "remap.r.1", revision: 2, operation: "PURGE" }], { stop: () => undefined });
  const purge = vi.fn(async () => undefined);
  const connection = {
    info,
    jetstream: () => ({ views: { kv: async () => ({ watch: async () => changes }) } }),
    jetstreamManager: async () => ({ streams: { purge, info: async () => ({ config: { num_replicas: 3 } }) } }),
  };
  const bucket = await NatsKvBucket.open(connection as unknown as NatsConnection, 3);
  await bucket.watch(vi.fn(), vi.fn(), signal);
  await bucket.removeMarkers(0);
  expect(purge).toHaveBeenCalledTimes(purges);
});
