/** Replaces a stream of a real nats-server by an empty one. */
import type { JetStreamManager } from "nats";
import { until } from "./until.ts";

/**
 * One deletion is not always enough. nats-server 2.15 keeps a stream's files if it is still removing those of an earlier
 * stream with that name. It reports success, and the next stream begins with the old messages.
 */
export function replaceStream(manager: JetStreamManager, name: string, subjects: readonly string[]): Promise<void> {
  return until(`the stream ${name} is empty`, 60_000, async () => {
    await manager.streams.delete(name).catch(() => undefined);
    const { state } = await manager.streams.add({ name, subjects: [...subjects] });
    return state.last_seq === 0;
  });
}
