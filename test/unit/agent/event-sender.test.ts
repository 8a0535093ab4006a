import { pino } from "pino";
import { expect, it } from "vitest";
import { EventSender } from "../../../src/agent/connections/event-sender.ts";
import { EventQueue } from "../../../src/core/connections/event-queue.ts";
import { publicAddress } from "../../support/flows.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

it.each([
  ["until NATS has stored the events", 60, 85],
  ["only briefly if NATS is slow", 5_000, 250],
])("the ends of flows wait %s (T2)", async (_, storeMs, expectedMs) => {
  const [clock, queue, { signal }] = [new SimulatedClock(), new EventQueue("vm-a", 2 ** 20), new AbortController()];
  const bus = { publish: () => clock.sleep(storeMs, signal).then(() => 1n), hasStream: async () => true };
  const log = pino({ enabled: false });
  const sender = new EventSender({ instance: "vm-a", bus, queue, async prepare() {}, onLost() {}, clock, log });
  void sender.run(signal);
  queue.add(publicAddress, "{}", 0);
  sender.wake();
  const beganMs = clock.monotonicMs();
  const waited = sender.untilStored().then(() => clock.monotonicMs() - beganMs);
  await clock.advance(10_000);
  expect(await waited).toBe(expectedMs);
});
