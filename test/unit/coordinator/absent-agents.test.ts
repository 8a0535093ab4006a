/** The gaps that the leader publishes for an agent that is not connected to it. */
import { describe, expect, it, onTestFinished } from "vitest";
import { eventsOf } from "../../../src/cluster/bus/connection-history.ts";
import { LostConnections } from "../../../src/coordinator/events/lost-connections.ts";
import { connectionSubject } from "../../../src/core/api/connection-events.ts";
import { batchText } from "../../../src/core/connections/event-text.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { MemoryEventStream, openedAt } from "../../support/memory-event-stream.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const address = "203.0.113.10" as IpAddress;

function leaderWithoutAgent() {
  const [clock, bus, ended] = [new SimulatedClock(), new MemoryEventStream(), new AbortController()];
  const cluster = {
    world: { agents: new Map([["vm-a", { name: "vm-a", connected: false }]]) },
    remaps: new Map(),
    addressesAt: () => [],
    floating: { addressesOf: () => [address] },
  };
  const leader = new LostConnections({
    bus,
    clock,
    cluster: () => cluster,
    silentMs: 60_000,
    processId: "c1",
  } as never);
  const running = leader.run(ended.signal);
  onTestFinished(async () => {
    ended.abort(new Error("ended"));
    await expect(running).rejects.toThrow("ended");
  });
  /** The agent publishes an event each second. Returns the time of the last one. */
  const publishFor = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await clock.advance(1_000);
      await bus.publish(connectionSubject(address, "vm-a"), Buffer.from(batchText([openedAt(address, clock.nowMs())])));
    }
    return new Date(clock.nowMs()).toISOString();
  };
  const gaps = () => bus.messages.flatMap(eventsOf).filter(({ event }) => event === "gap");
  return { clock, publishFor, gaps };
}

describe("an agent that is not connected to the leader", () => {
  it("gets gaps from its last event on, after 20 s and then less and less often", async () => {
    const { clock, publishFor, gaps } = leaderWithoutAgent();
    const gap = { cause: "agent-down", from: await publishFor(1) };
    await clock.advance(18_000);
    expect(gaps()).toEqual([]);
    await clock.advance(3_000);
    expect(gaps()).toMatchObject([gap]);
    await clock.advance(78_000);
    expect(gaps()).toMatchObject([gap, gap, gap]);
  });

  it("gets no gap while it publishes, and one within 21 s after it has stopped", async () => {
    const { clock, publishFor, gaps } = leaderWithoutAgent();
    const from = await publishFor(95);
    expect(gaps()).toEqual([]);
    await clock.advance(21_000);
    expect(gaps()).toMatchObject([{ from }]);
  });

  it("gets a gap with a new beginning if it has published since the last gap", async () => {
    const { clock, publishFor, gaps } = leaderWithoutAgent();
    const first = await publishFor(1);
    await clock.advance(25_000);
    const second = await publishFor(1);
    await clock.advance(30_000);
    expect(gaps()).toMatchObject([{ from: first }, { from: second }]);
  });
});
