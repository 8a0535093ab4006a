/**
 * Reads the connection events from the NATS server in its argument, and drops repeats. It answers each line of its input with
 * what it has received. After the line "reset" it counts from zero. A second argument names the file of an identity.
 */
import { createInterface } from "node:readline";
import { connect } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { credentialsOf } from "../../../src/cluster/bus/nats-credentials.ts";
import { type ConnectionBatch, connectionStreamName } from "../../../src/core/api/connection-events.ts";
import { percentile } from "../ratio.ts";

export interface Received {
  readonly hasStream: boolean;
  readonly events: number;
  readonly gaps: readonly string[];
  /** Since the time in the event. Only the answer to "reset" has them. */
  readonly delayMs?: { readonly p50: number; readonly p99: number };
}

const [servers = "", identityFile] = process.argv.slice(2);
const connection = await connect({
  servers,
  ...credentialsOf(identityFile === undefined ? undefined : Identity.read(identityFile), () => undefined),
});
const streams = await (await connection.jetstreamManager()).streams.names().next();
const hasStream = streams.includes(connectionStreamName);
const delaysMs = new Map<string, number>();
const gaps = new Set<string>();

function take({ events }: ConnectionBatch): void {
  const nowMs = Date.now();
  for (const event of events)
    if (event.event === "gap") gaps.add(event.cause);
    else if (!delaysMs.has(event.id)) delaysMs.set(event.id, nowMs - Date.parse(event.at));
}

if (hasStream) {
  const consumer = await connection.jetstream().consumers.get(connectionStreamName);
  await consumer.consume({ callback: (message) => take(message.json()) });
}
process.stdout.write("following\n");
for await (const line of createInterface({ input: process.stdin })) {
  const all = line === "reset" ? [...delaysMs.values()] : [];
  const delay = all.length > 0 && { delayMs: { p50: percentile(all, 50), p99: percentile(all, 99) } };
  const received: Received = { hasStream, events: delaysMs.size, gaps: [...gaps], ...delay };
  process.stdout.write(`${JSON.stringify(received)}\n`);
  if (line === "reset") for (const counted of [delaysMs, gaps]) counted.clear();
}
await connection.close();
