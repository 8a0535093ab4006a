/** Prints each event's id and attempt. It kills itself at the event "!", until it sets that aside at the third attempt. */
import { writeSync } from "node:fs";
import { BatonEvents } from "../../../src/sdk/events/events.ts";

await using events = await BatonEvents.connect();
for await (const { message, attempt, setAside } of events.connections(JSON.parse(process.argv[2] ?? "{}"))) {
  writeSync(1, `${message.id}${attempt}\n`);
  if (message.id !== "!") continue;
  if (attempt < 3) process.kill(process.pid, "SIGKILL");
  await setAside("it kills the process");
}
