/** How members learn and report that clocks differ. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type DatedEvent, StreamClock } from "../../../../src/cluster/bus/stream-clock.ts";
import { compareClock } from "../../../../src/cluster/rpc/clock-exchange.ts";
import { ClockReadings } from "../../../../src/cluster/rpc/server/clock-readings.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { certificateAdvice, clockAdvice } from "../../../../src/core/status/dates.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { closedTrust, testAuthority, testIdentity } from "../../../support/identities.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";

const dayMs = 86_400_000;

describe("the exchange of clocks (A13)", () => {
  it("works with a certificate of any date, but not with a revoked or foreign one", async ({ signal }) => {
    const authority = await testAuthority();
    const agent = (name: string, days = 0, by = authority) =>
      testIdentity(by, { role: "agent", name, atMs: Date.now() + days * dayMs });
    const early = await agent("early", 9);
    const revoked = await agent("revoked");
    const foreign = await agent("foreign", 0, await testAuthority());
    foreign.replace({ authority: authority.certificate });
    const trust = { ...closedTrust, revoked: [revoked.serial] };
    const identity = await testIdentity(authority, { role: "coordinator", name: "c1", trust });
    let errorMs = dayMs;
    const clocks = new ClockReadings({ ...systemClock, nowMs: () => Date.now() + errorMs });
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [], identity, clocks, signal });
    // The exchange with a revoked member must end with its connection. A time limit does not keep a command running.
    const limit = vi.spyOn(systemClock, "timeout").mockImplementation((_ms, other) => other ?? signal);
    onTestFinished(() => limit.mockRestore());
    const members = [early, await agent("expired", -9), revoked, foreign];
    const answers = await Promise.all(members.map((one) => compareClock(server.endpoints[0] ?? "", one, signal)));
    expect(answers.map((answer) => answer?.coordinator)).toEqual(["c1", "c1", undefined, undefined]);
    await expect
      .poll(() => clockAdvice("c1", clocks.differences())?.text)
      .toBe("The clock of c1 is 1d ahead of those of early and expired.");
    errorMs = 0;
    expect(clocks.differences()).toEqual([]);
    expect([...clocks.notYetValid()]).toEqual([early.serial]);
  });

  it("leads to advice that suits the host", () => {
    const agent = { role: "agent", name: "vm-a", fault: "not-yet-valid" };
    expect(certificateAdvice([agent])).toEqual({
      text: "The certificate of vm-a is not yet valid.",
      next: expect.stringContaining("baton nodes add vm-a --role agent"),
    });
    const coordinator = { role: "coordinator", name: "vm-a-coordinator" };
    expect(certificateAdvice([agent, coordinator])?.next).toContain("start the coordinator on vm-a");
  });
});

describe("the date of a flow event (A8)", () => {
  function publisher() {
    const nats = new SimulatedClock();
    const host = nats.fork();
    const expiresAtMs = nats.nowMs() + 30 * dayMs;
    const stored: { id: string; errorMs: number }[] = [];
    const event: DatedEvent = {
      messageId: "id",
      publish: async (id, atMs) => BigInt(stored.push({ id, errorMs: atMs - nats.nowMs() })),
      storedAtMs: async () => nats.nowMs(),
    };
    const clock = new StreamClock(host, () => expiresAtMs);
    return { nats, host, stored, clock, publish: () => clock.publish(event) };
  }

  it("follows the clock of NATS, and not that of its host", async () => {
    const { nats, host, stored, publish } = publisher();
    nats.jump(dayMs);
    await expect(publish()).rejects.toThrow("differs from the clock of NATS");
    host.jump(-900 * dayMs);
    await publish();
    expect(stored).toEqual([
      { id: "id", errorMs: -dayMs },
      { id: "id 1", errorMs: 0 },
    ]);
    nats.jump(-dayMs);
    await nats.advance(15_000);
    await publish();
    await nats.advance(1);
    await publish();
    expect(stored.at(-1)?.errorMs).toBe(0);
  });

  it("makes it count as unpublished while the certificate has expired by that clock", async () => {
    const { nats, clock, publish } = publisher();
    nats.jump(40 * dayMs);
    for (let attempt = 0; attempt < 2; attempt++) await expect(publish()).rejects.toThrow("has expired");
    nats.jump(-40 * dayMs);
    await expect(publish()).rejects.toThrow("differs");
    await publish();
    expect(clock.trouble).toBeUndefined();
  });
});
