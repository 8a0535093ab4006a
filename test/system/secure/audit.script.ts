/** Prints the audit as JSON lines until the subscription ends. Arguments: NATS servers, identity file. */
import { BatonEvents } from "../../../src/sdk/events/events.ts";

const [servers = "", identity] = process.argv.slice(2);
await using events = await BatonEvents.connect(servers, { identity });
for await (const { message } of events.audit({ from: "all" })) process.stdout.write(`${JSON.stringify(message)}\n`);
