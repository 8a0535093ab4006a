/** A durable subscriber that prints each event before it asks for the next. It has only what `baton lab env` sets. */
import { BatonEvents } from "../../../src/sdk/events/events.ts";

const identity = process.env["BATON_IDENTITY"];
await using events = await BatonEvents.connect(process.env["BATON_NATS_SERVERS"] ?? "", { identity });
for await (const { message } of events.connections({ durable: "audit" }))
  await new Promise((written) => process.stdout.write(`${JSON.stringify(message)}\n`, written));
