/** Uses both libraries with an identity and no endpoints. Prints the instances, and the start of an event's subject. */
import { BatonClient } from "../../../src/sdk/client/client.ts";
import { BatonEvents } from "../../../src/sdk/events/events.ts";

const identity = process.argv[2] ?? "";
using client = new BatonClient([], { identity });
for (const { name } of await client.listInstances()) process.stdout.write(`${name}\n`);
await using events = await BatonEvents.connect([], { identity });
for await (const { subject } of events.audit({ from: "all" })) {
  process.stdout.write(`${subject.split(".", 2).join(".")}\n`);
  break;
}
