// Posts each connection event to a web service. Several copies share the work. README.md says how to run it.
import { BatonEvents } from "baton/events";

const [url = ""] = process.argv.slice(2);
if (!URL.canParse(url)) throw new Error("name the URL that gets the events");
const attemptsMax = 3;

/** @param {import("baton/events").Delivered<import("baton/events").ConnectionEvent>} event */
async function handle({ message, attempt, retry, setAside }) {
  try {
    const response = await fetch(url, {
      method: "POST",
      // An event can come twice, so the service must drop an id that it has seen.
      headers: { "content-type": "application/json", "idempotency-key": message.id },
      body: JSON.stringify(message),
      signal: AbortSignal.timeout(30_000),
    });
    const reason = `HTTP ${response.status} ${await response.text()}`;
    if (response.ok) return;
    // Only a fault of the event is a reason to give up. While the service is down, the events must wait.
    if (response.status !== 400 || attempt < attemptsMax) throw new Error(reason);
    await setAside(reason);
    console.error(`${message.id} is set aside: ${reason}`);
  } catch (error) {
    const reason = error instanceof Error ? `${error.cause ?? error.message}` : `${error}`;
    retry(reason);
    console.error(`${message.id} has failed in attempt ${attempt}: ${reason}`);
  }
}

// At a signal, the replica finishes its present event, and leaves the others to the other replicas.
const stop = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

const events = await BatonEvents.connect();
try {
  for await (const event of events.connections({ durable: "webhook", shared: true, signal: stop.signal }))
    await handle(event);
} catch (error) {
  if (error !== stop.signal.reason) throw error;
} finally {
  await events.close();
}
