/** Prints the first stored events about stalls as JSON lines, and ends. Arguments: NATS servers, number of events. */
import { BatonEvents } from "../../src/sdk/events/events.ts";

const [servers = "", count] = process.argv.slice(2);
let left = Number(count);
await using events = await BatonEvents.connect(servers);
for await (const { message } of events.cluster({ from: "all" })) {
  if (!message.event.startsWith("remap-stall")) continue;
  process.stdout.write(`${JSON.stringify(message)}\n`);
  if (--left === 0) break;
}
