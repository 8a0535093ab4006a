/** Prints the id of each event before it asks for the next. Arguments: the options as JSON, and another version's checkout. */
const [options = "{}", checkout = "../../.."] = process.argv.slice(2);
const { BatonEvents }: typeof import("../../../src/sdk/events/events.ts") = await import(
  `${checkout}/src/sdk/events/events.ts`
);

const identity = process.env["BATON_IDENTITY"];
await using events = await BatonEvents.connect(process.env["BATON_NATS_SERVERS"] ?? "", { identity });
for await (const { message } of events.connections(JSON.parse(options)))
  await new Promise((written) => process.stdout.write(`${message.id}\n`, written));
