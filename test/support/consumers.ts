/** Lists the consumers of a NATS stream for tests. */
import type { ConsumerInfo, JetStreamManager } from "nats";

/** The server lists `null` for a consumer that is being removed. This list leaves it out. */
export async function consumersOf(manager: JetStreamManager, stream: string): Promise<ConsumerInfo[]> {
  const listed: (ConsumerInfo | null)[] = await Array.fromAsync(manager.consumers.list(stream));
  return listed.filter((consumer) => consumer !== null);
}
