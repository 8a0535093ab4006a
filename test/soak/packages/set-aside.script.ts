/** Sets the first event aside, and prints its id. Arguments: the options as JSON, and the checkout of the library. */
const [options = "{}", checkout] = process.argv.slice(2);
const { BatonEvents }: typeof import("../../../src/sdk/events/events.ts") = await import(
  `${checkout}/src/sdk/events/events.ts`
);

const identity = process.env["BATON_IDENTITY"];
await using events = await BatonEvents.connect(process.env["BATON_NATS_SERVERS"] ?? "", { identity });
let isFirst = true;
for await (const { message, setAside } of events.connections(JSON.parse(options))) {
  if (!isFirst) continue;
  isFirst = false;
  await setAside("no such customer");
  console.log(message.id);
}
