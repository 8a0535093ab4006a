/**
 * Prints the id of each event before it asks for the next. Arguments: the options as JSON, another version's checkout, and
 * `json` to print whole events.
 */
const [options = "{}", checkout = "../../..", format = "id"] = process.argv.slice(2);
const { BatonEvents }: typeof import("../../../src/sdk/events/events.ts") = await import(
  `${checkout}/src/sdk/events/events.ts`
);

const identity = process.env["BATON_IDENTITY"];
await using events = await BatonEvents.connect(process.env["BATON_NATS_SERVERS"] ?? "", { identity });
for await (const { message } of events.connections(JSON.parse(options)))
  await new Promise((written) =>
    process.stdout.write(`${format === "json" ? JSON.stringify(message) : message.id}\n`, written),
  );
