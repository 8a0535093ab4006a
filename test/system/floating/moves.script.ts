/** Prints each move of a floating address as a JSON line. Arguments: NATS servers, identity file. */
import { BatonEvents } from "../../../src/sdk/events/events.ts";

const [servers = "", identity] = process.argv.slice(2);
await using events = await BatonEvents.connect(servers, { identity });
for await (const { message } of events.cluster({ from: "all" }))
  if (message.event === "floating-moved") process.stdout.write(`${JSON.stringify(message)}\n`);
