/** An agent's sender of connection events, with an agent's permissions, at a real NATS server that returns with older data. */
import { cp, rename, rm } from "node:fs/promises";
import { pino } from "pino";
import { describe, expect, it, onTestFinished } from "vitest";
import { EventSender } from "../../../src/agent/connections/event-sender.ts";
import { connectionSubject, connectionSubjects } from "../../../src/core/api/connection-events.ts";
import { EventQueue } from "../../../src/core/connections/event-queue.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { systemClock as clock } from "../../../src/runtime/clock.ts";
import { openedAt } from "../../support/memory-event-stream.ts";
import { startSecureNats } from "../../support/secure-nats.ts";
import { servers, stream, until } from "../subscribers/event-source.ts";

const [kept, quiet, later] = ["203.0.113.10", "203.0.113.11", "2001:db8::10"] as [IpAddress, IpAddress, IpAddress];

describe.each(servers)("%s nats-server", (_name, program) => {
  it.each([
    ["all its data", []],
    ["an old snapshot", [quiet, later]],
    ["an empty folder", [kept, quiet, later]],
  ])(
    "returns with %s, and the agent finds each address that has lost events (T17)",
    async (data, expected) => {
      await using nats = await startSecureNats(undefined, program);
      await using bus = nats.bus("agent");
      await using otherHost = nats.bus("coordinator");
      const stop = new AbortController();
      const { signal } = stop;
      onTestFinished(() => stop.abort());
      const limits = { maxAgeMs: 3_600_000, maxBytes: 2 ** 24, duplicateWindowMs: 60_000, replicas: 1 };
      const createStream = () =>
        otherHost.ensureStream({ name: stream, subjects: [connectionSubjects], ...limits }, signal);
      const [queue, lost] = [new EventQueue("vm-a", 2 ** 20), new Map<IpAddress, number>()];
      const onLost = (address: IpAddress, fromMs: number): void => void lost.set(address, fromMs);
      const log = pino({ enabled: false });
      const sender = new EventSender({ instance: "vm-a", bus, queue, async prepare() {}, onLost, clock, log });
      const send = async (...addresses: IpAddress[]): Promise<void> => {
        for (const address of addresses) queue.add(address, openedAt(address, Date.now()), Date.now());
        sender.wake();
        await until("NATS has confirmed the events", () => queue.waiting === 0);
      };
      const { storeDirectory } = nats.server;
      const restart = async (meanwhile: () => Promise<void>): Promise<void> => {
        await nats.server.kill();
        await until("both hosts miss the server", () => !bus.connected && !otherHost.connected);
        await meanwhile();
        await nats.server.start();
        await until("the other host has reconnected", () => otherHost.connected);
      };
      await createStream();
      sender.run(signal).catch(() => undefined);
      await send(kept, quiet);
      await restart(() => cp(storeDirectory, `${storeDirectory}.old`, { recursive: true }));
      const lostFromMs = Date.now();
      await send(quiet, later);

      await restart(async () => {
        if (data !== "all its data") await rm(storeDirectory, { recursive: true });
        if (data === "an old snapshot") await rename(`${storeDirectory}.old`, storeDirectory);
      });
      await createStream();
      for (let n = 0; n < 10; n++)
        await otherHost.publish(connectionSubject(kept, "vm-b"), Buffer.from("{}"), { messageId: `b${n}`, signal });
      await until("the agent has found the losses, without a new event", () => lost.size >= expected.length);
      await send(kept);
      expect([...lost.keys()]).toEqual(expected);
      for (const fromMs of lost.values()) expect(fromMs).toBeLessThanOrEqual(lostFromMs);
    },
    120_000,
  );
});
