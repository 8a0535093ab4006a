/** Finds out how much JetStream can still reserve. It reports a server's limits only to the system account. */
import { type JetStreamManager, type NatsConnection, StorageType } from "nats";
import { apiCode, apiCodes, lacksStorage, translated } from "./nats-fault.ts";
import { managerOf } from "./nats-streams.ts";
import { replicasAt } from "./stream-copies.ts";

/** Exists for a moment. Its name is not that of one of baton's streams, so no status lists it. */
export const roomTrialStream = "baton-room-trial";

/**
 * Returns the first of the wishes for which each copy has room. It creates a stream of that size, and deletes it again.
 * Throws BusError, also while another coordinator tries.
 */
export async function firstWithRoom<Wish extends { readonly roomBytes: number }>(
  connection: NatsConnection,
  wishes: readonly Wish[],
  replicas: number,
): Promise<Wish | undefined> {
  if (wishes.length === 0) return undefined;
  const what = "measure the room for streams";
  const manager = await translated(what, managerOf(connection));
  const trial = {
    name: roomTrialStream,
    storage: StorageType.File,
    num_replicas: await replicasAt(connection, replicas),
  };
  // A coordinator that has crashed may have left it.
  await translated(what, removeTrial(manager));
  for (const wish of wishes) {
    try {
      await translated(what, manager.streams.add({ ...trial, max_bytes: wish.roomBytes }));
    } catch (error) {
      if (lacksStorage(error)) continue;
      throw error;
    }
    await translated(what, removeTrial(manager));
    return wish;
  }
  return undefined;
}

async function removeTrial({ streams }: JetStreamManager): Promise<void> {
  try {
    await streams.delete(roomTrialStream);
  } catch (error) {
    if (apiCode(error) !== apiCodes.streamNotFound) throw error;
  }
}
