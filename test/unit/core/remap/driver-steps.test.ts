import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { DriverOutcome, Location } from "../../../../src/core/remap/edges/driver-contract.ts";
import { afterLocate, afterMove, type DriverStep, type Moves } from "../../../../src/core/remap/edges/driver-steps.ts";

const record = { address: "203.0.113.10" as IpAddress, targetPrivate: "10.0.0.12" as IpAddress };
const at = (own: string): Location => ({ at: [own as IpAddress], onHost: false, clientMtu: 1500, keepsFlows: false });
const [source, target] = [at("10.0.0.11"), at("10.0.0.12")];
const accepted = { accepted: true } as const;

interface Provider {
  readonly moves: readonly DriverOutcome<"move">[];
  locate(nowMs: number): DriverOutcome<"locate">;
}

/** Runs a flip for at most two minutes. */
function flip({ moves: answers, locate }: Provider, more = {}, first: Moves = { accepted: 0 }) {
  const movesAtMs: number[] = [];
  let nowMs = 0;
  let step: DriverStep = afterLocate({ ...record, ...more }, first, locate(nowMs), nowMs);
  while (step.next !== undefined && nowMs < 120_000) {
    nowMs += step.next.inMs;
    step =
      step.next.verb === "locate"
        ? afterLocate({ ...record, ...more }, step.moves, locate(nowMs), nowMs)
        : afterMove(step.moves, answers[movesAtMs.push(nowMs) - 1] ?? accepted, nowMs);
  }
  return { ...step.report, movesAtMs, nowMs };
}

const arrivesAt = (ms: number) => (nowMs: number) => (nowMs >= ms ? target : source);
const never = () => source;

describe("a flip by a driver (X5)", () => {
  it("ends when the provider shows the target, not when it accepts", () => {
    const result = flip({ moves: [], locate: arrivesAt(6_000) });
    expect(result).toMatchObject({ kind: "moved", isCertain: true, movesAtMs: [0] });
    expect(result.nowMs).toBeGreaterThanOrEqual(6_000);
    expect(result.nowMs).toBeLessThan(7_600);
  });

  it("ends at once after a refusal", () => {
    expect(flip({ moves: [{ refused: "no" }], locate: never })).toMatchObject({ kind: "refused", why: "no", nowMs: 0 });
  });

  it("waits as long as the provider asks", () => {
    expect(flip({ moves: [{ retryAfterMs: 7_000 }], locate: arrivesAt(8_000) }).movesAtMs).toEqual([0, 7_000]);
  });

  it("looks up a call without an answer", () => {
    const result = flip({ moves: [{ failed: "timeout" }], locate: arrivesAt(3_000) });
    expect(result).toMatchObject({ kind: "moved", isCertain: false, movesAtMs: [0] });
  });

  it("takes no refusal for the end while a call of the previous leader may arrive", () => {
    const resumed = { accepted: 0, unansweredAtMs: 0 };
    expect(flip({ moves: [{ refused: "busy" }], locate: arrivesAt(9_000) }, {}, resumed).kind).toBe("moved");
    const result = flip({ moves: [{ refused: "no" }], locate: never }, {}, resumed);
    expect(result).toMatchObject({ kind: "refused", isCertain: false });
    expect(result.nowMs).toBeGreaterThanOrEqual(20_000);
  });

  it("repeats a request that has no effect, and says where the address is", () => {
    const result = flip({ moves: [accepted, { refused: "busy" }], locate: never });
    expect(result).toMatchObject({ kind: "waiting" });
    expect(result.movesAtMs.length).toBeGreaterThan(3);
    expect(result.movesAtMs.length).toBeLessThan(8);
  });

  it("goes on if the provider can't be asked after the request, and ends if it can't before", () => {
    const down = { failed: "no route" };
    const locate = (nowMs: number) => (nowMs === 0 ? source : nowMs < 60_000 ? down : target);
    expect(flip({ moves: [], locate }).kind).toBe("moved");
    expect(flip({ moves: [], locate: () => down })).toMatchObject({ kind: "refused", movesAtMs: [] });
  });

  it("requests nothing for an edge that keeps connections, nor to adopt a move (X7)", () => {
    const keeping = flip({ moves: [], locate: () => ({ ...source, keepsFlows: true }) });
    expect(keeping).toMatchObject({ kind: "refused", why: expect.stringContaining("would break them"), movesAtMs: [] });
    expect(flip({ moves: [], locate: never }, { adopts: true })).toMatchObject({ kind: "refused", movesAtMs: [] });
  });
});
