import { pino } from "pino";
import { describe, expect, it } from "vitest";
import { EventSender } from "../../../src/agent/connections/event-sender.ts";
import { EventQueue } from "../../../src/core/connections/event-queue.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { publicAddress } from "../../support/flows.ts";
import { MemoryEventStream, openedAt } from "../../support/memory-event-stream.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

it.each([
  ["until NATS has stored the events", 60, 85],
  ["only briefly if NATS is slow", 5_000, 250],
])("the ends of flows wait %s (T2)", async (_, storeMs, expectedMs) => {
  const [clock, queue, { signal }] = [new SimulatedClock(), new EventQueue("vm-a", 2 ** 20), new AbortController()];
  const bus = new MemoryEventStream();
  bus.onPublish = () => clock.sleep(storeMs, signal);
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

describe("a stream that goes back in time (T17)", () => {
  const [kept, other] = ["203.0.113.20", "2001:db8::10"] as [IpAddress, IpAddress];

  /** The stream has one batch of `kept` and of the public address, and later ones of that and of `other`. */
  async function start() {
    const [clock, queue, bus] = [new SimulatedClock(), new EventQueue("vm-a", 2 ** 20), new MemoryEventStream()];
    const losses: [IpAddress, number][] = [];
    const onLost = (address: IpAddress, fromMs: number): void => void losses.push([address, fromMs]);
    const log = pino({ enabled: false });
    const sender = new EventSender({ instance: "vm-a", bus, queue, async prepare() {}, onLost, clock, log });
    void sender.run(new AbortController().signal);
    /** Returns the time at which a gap begins that follows this event. */
    const send = async (address: IpAddress, pauseMs = 100): Promise<number> => {
      await clock.advance(pauseMs);
      const atMs = clock.nowMs();
      queue.add(address, openedAt(address, atMs), atMs);
      sender.wake();
      await clock.advance(50);
      return atMs - 5_000;
    };
    await send(kept);
    await send(publicAddress);
    const lastKeptMs = await send(publicAddress);
    await send(publicAddress);
    const expected = [
      [publicAddress, lastKeptMs],
      [other, await send(other)],
    ];
    const rollBack = async (foreignBatches: number): Promise<void> => {
      bus.messages.length = 3;
      for (let n = 0; n < foreignBatches; n++) await bus.publish("of.another.host", Buffer.from("{}"));
    };
    return { clock, bus, sender, losses, send, expected, rollBack };
  }

  it.each([0, 1, 2, 50])("is found at the reconnect, after %d batches of other hosts", async (foreignBatches) => {
    const { clock, bus, losses, send, expected, rollBack } = await start();
    await rollBack(foreignBatches);
    bus.reconnect();
    await clock.advance(50);
    expect(losses).toEqual(expected);
    await send(other);
    await send(publicAddress, 2_000);
    expect(losses).toEqual(expected);
  });

  it("is found before the first batch after a pause", async () => {
    const { losses, send, expected, rollBack } = await start();
    await rollBack(50);
    await send(publicAddress, 1_000);
    expect(losses).toEqual(expected);
  });

  it("is found after a failed batch", async () => {
    const { clock, bus, losses, send, expected, rollBack } = await start();
    bus.onPublish = async () => {
      bus.onPublish = undefined;
      await rollBack(50);
      throw new Error("no responders");
    };
    await send(publicAddress);
    await clock.advance(300);
    expect(losses).toEqual(expected);
  });

  it("is found by a sequence that is used again, and the new batch does not shorten the gap", async () => {
    const { losses, send, expected, rollBack } = await start();
    await rollBack(0);
    await send(other);
    expect(losses).toEqual(expected);
  });

  it("is not assumed after a reconnect alone, or when NATS has removed old events", async () => {
    const { clock, bus, sender, losses, send } = await start();
    for (const first of [1, 3, 7]) {
      bus.first = first;
      bus.reconnect();
      await clock.advance(50);
      if (first === 3) await send(other);
    }
    expect([losses, sender.confirmed]).toEqual([[], []]);
  });

  it("costs a busy sender no request", async () => {
    const { bus, send } = await start();
    for (let n = 0; n < 50; n++) await send(publicAddress);
    expect(bus.reads).toBe(0);
  });
});
