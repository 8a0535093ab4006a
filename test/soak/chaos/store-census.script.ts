/** Runs on the host of a lab's NATS server. Prints the numbers of the store's keys by kind, and of streams and consumers. */
import { connect } from "nats";

const connection = await connect({ servers: "127.0.0.1" });
const manager = await connection.jetstreamManager();
const { streams, consumers } = await manager.getAccountInfo();
const readers = (await manager.streams.info("BATON_FLOWS")).state.consumer_count;
const counts: Record<string, number> = { streams, "flow consumers": readers, "other consumers": consumers - readers };
const { state } = await manager.streams.info("KV_baton", { subjects_filter: ">" });
for (const subject of Object.keys(state.subjects ?? {})) {
  const name = `keys ${subject.split(".")[2]}`;
  counts[name] = (counts[name] ?? 0) + 1;
}
process.stdout.write(JSON.stringify(counts));
await connection.close();
