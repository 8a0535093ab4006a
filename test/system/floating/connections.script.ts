/** Prints each connection event as a JSON line. Arguments: NATS servers, identity file. */
import { BatonEvents } from "../../../src/sdk/events/events.ts";

const [servers = "", identity] = process.argv.slice(2);
await using events = await BatonEvents.connect(servers, { identity });
for await (const { message } of events.connections({ from: "all" }))
  process.stdout.write(`${JSON.stringify(message)}\n`);
