import { pino } from "pino";
import { beforeEach, describe, expect, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Fence } from "../../../src/core/node/fence.ts";
import type { GatewayState, ProofRequest } from "../../../src/core/node/state.ts";
import { Gateway, type GatewayParts, type OrderedGatewayState } from "../../../src/gateway/gateway.ts";
import type { WriteOutcome } from "../../../src/gateway/kernel-table.ts";
import type { GatewayTable } from "../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { after, before, devices, ip, prefix, retiring } from "../host/dataplane/gateway-states.ts";

/** A kernel that accepts every table, unless `outcome` says otherwise. */
class FakeTable {
  fence: Fence | undefined;
  written: GatewayTable[] = [];
  outcome: WriteOutcome = { ok: true };
  packets: ReadonlyMap<IpAddress, bigint> | undefined = new Map();
  flushed = false;

  write(table: GatewayTable, fence: Fence | undefined): WriteOutcome {
    if (!this.outcome.ok) return this.outcome;
    this.written.push(table);
    this.fence = fence;
    this.flushed = false;
    return this.outcome;
  }

  guard(): undefined {}

  hasRules(): boolean {
    return !this.flushed;
  }

  forget(): void {
    this.fence = undefined;
  }

  retiringPackets(): ReadonlyMap<IpAddress, bigint> | undefined {
    return this.packets;
  }

  get last(): GatewayTable | undefined {
    return this.written.at(-1);
  }
}

const source = ip("10.77.0.11");
let table: FakeTable;
let wanted: (readonly ProofRequest[])[];
let gateway: Gateway;

beforeEach(() => {
  table = new FakeTable();
  wanted = [];
  gateway = open();
});

function open(): Gateway {
  const prover: GatewayParts["prover"] = {
    want: (state) => wanted.push(state.proofs),
    reports: () => [],
    faults: () => [],
  };
  const log = pino({ level: "silent" });
  const removals = { note: () => undefined };
  const addressesOf = (device: string) => (device === devices.fabricDevice ? [ip("10.77.0.2")] : []);
  const publicPrefixes = [prefix("203.0.113.0/25")];
  return new Gateway({ table, devices, addressesOf, publicPrefixes, prover, removals, log });
}

function ordered(generation: bigint, state: GatewayState, change: Partial<Fence> = {}): OrderedGatewayState {
  const digest = generation.toString(16).padStart(64, "0");
  return { fence: { term: 1n, leader: "c1", generation, digest, ...change }, state };
}

describe("a gateway that starts", () => {
  test("drops all traffic if neither the kernel nor the disk has a state", () => {
    gateway.start(undefined);
    expect(table.last?.rules).toContain("dropped_closed");
    expect(table.last?.rules).toContain("203.0.113.0/25");
    expect(table.last?.toPrivate.size).toBe(0);
    expect(gateway.status().applied).toBeUndefined();
    expect(gateway.notReady()).toHaveLength(1);
  });

  test("applies the saved state after a reboot, before it contacts a coordinator (F2)", () => {
    const kept = ordered(3n, before);
    gateway.start(kept);
    expect(table.last?.toPrivate.size).toBe(2);
    expect(table.last?.rules).not.toContain("dropped_closed");
    expect(gateway.status().applied).toEqual(kept.fence);
    expect(gateway.notReady()).toEqual([]);
  });

  test("refuses states that are older than the saved one after a reboot (F1)", () => {
    gateway.start(ordered(3n, before));
    expect(gateway.apply(ordered(2n, after))).toBe(false);
    expect(gateway.apply(ordered(3n, after, { digest: "ff".repeat(32) }))).toBe(false);
    expect(gateway.apply(ordered(4n, after, { term: 0n }))).toBe(false);
    expect(table.written).toHaveLength(1);
    expect(gateway.apply(ordered(3n, before))).toBe(true);
  });

  test.each([3n, 4n])("applies generation %i from disk if the kernel has generation 3", (generation) => {
    table.fence = ordered(3n, before).fence;
    const kept = ordered(generation, before);
    gateway.start(kept);
    expect(table.last?.toPrivate.size).toBe(2);
    expect(gateway.status().applied).toEqual(kept.fence);
    expect(gateway.notReady()).toEqual([]);
  });

  test.each<[string, OrderedGatewayState | undefined]>([
    ["is not on disk", undefined],
    ["is newer than the one on disk", ordered(2n, after)],
  ])("leaves the rules unchanged if the state in the kernel %s", (_, kept) => {
    table.fence = ordered(3n, before).fence;
    gateway.start(kept);
    expect(table.written).toEqual([]);
    expect(gateway.notReady()).toHaveLength(1);
    expect(gateway.apply(ordered(4n, after))).toBe(true);
  });
});

describe("a gateway that receives a state", () => {
  beforeEach(() => gateway.start(undefined));

  test("writes it to the kernel, and sends the proofs that it asks for", () => {
    const proof: ProofRequest = { id: "r1", link: 5, targetPrivate: ip("10.77.0.12"), mtu: 1500 };
    const state = ordered(1n, { ...before, proofs: [proof] });
    expect(gateway.apply(state)).toBe(true);
    expect(gateway.status()).toMatchObject({ applied: state.fence, faults: [] });
    expect(wanted).toEqual([[proof]]);
  });

  test("reports the newer term if it receives the same state again under that term", () => {
    gateway.apply(ordered(1n, before));
    const again = ordered(1n, before, { term: 2n, leader: "c2" });
    expect(gateway.apply(again)).toBe(true);
    expect(gateway.status().applied).toEqual(again.fence);
  });

  test("reports a refused state as a fault until it applies another one", () => {
    gateway.apply(ordered(5n, before));
    const writes = table.written.length;
    const stale = ordered(4n, after);
    expect(gateway.apply(stale)).toBe(false);
    expect(gateway.status().faults).toEqual([
      {
        code: "INVALID_ARGUMENT",
        message: "generation 4 is below 5, the generation of this node's state",
        fence: stale.fence,
      },
    ]);
    expect(table.written).toHaveLength(writes);
    gateway.apply(ordered(6n, after));
    expect(gateway.status().faults).toEqual([]);
  });

  test("refuses a state whose fence can't be stored in the kernel", () => {
    expect(gateway.apply(ordered(1n, before, { leader: "no name" }))).toBe(false);
    expect(gateway.status().faults[0]?.message).toContain("is not a name");
  });

  test("reports a fault and keeps the previous state if the kernel refuses the rules", () => {
    const first = ordered(1n, before);
    gateway.apply(first);
    table.outcome = { ok: false, message: "no room" };
    expect(gateway.apply(ordered(2n, after))).toBe(false);
    expect(gateway.status()).toMatchObject({
      applied: first.fence,
      faults: [{ code: "NODE_FAILED", message: "the kernel refused the rules: no room" }],
    });
    table.outcome = { ok: true };
    expect(gateway.apply(ordered(2n, after))).toBe(true);
  });
});

describe("a retiring translation", () => {
  beforeEach(() => {
    gateway.start(undefined);
    gateway.apply(ordered(1n, retiring));
    table.packets = new Map([[source, 5n]]);
  });

  test("is removed after a second without packets, and is reported until the state no longer names it", () => {
    expect([0, 500, 999].map((ms) => gateway.retire(ms))).toEqual([false, false, false]);
    expect(table.last?.toPublic.has(source)).toBe(true);
    expect(gateway.retire(1_000)).toBe(true);
    expect(table.last?.toPublic.has(source)).toBe(false);
    expect(gateway.status()).toMatchObject({ retired: [source], applied: ordered(1n, retiring).fence });
    expect(gateway.retire(1_100)).toBe(false);
    gateway.apply(ordered(2n, { ...after, accepts: [] }));
    expect(gateway.status().retired).toEqual([]);
  });

  test("is watched from the start if the same address retires a second time", () => {
    gateway.retire(0);
    gateway.retire(1_000);
    gateway.apply(ordered(2n, after));
    gateway.apply(ordered(3n, retiring));
    expect([5_000, 5_500].map((ms) => gateway.retire(ms))).toEqual([false, false]);
    expect(gateway.retire(6_000)).toBe(true);
  });

  test("is not removed if a later state keeps it", () => {
    gateway.retire(0);
    gateway.apply(ordered(2n, after));
    expect(gateway.retire(60_000)).toBe(false);
    expect(table.last?.toPublic.get(source)).toBe("203.0.113.10");
  });

  test("does not count as removed if another program removes the rules, which are then written again", () => {
    table.packets = undefined;
    table.flushed = true;
    const writes = table.written.length;
    expect(gateway.retire(0)).toBe(true);
    expect(table.written).toHaveLength(writes + 1);
    expect(table.last?.toPublic.has(source)).toBe(true);
  });
});

describe("a gateway whose rules another program has removed from the kernel (D15)", () => {
  test("is not ready until it has written them again, under the same fence", () => {
    gateway.start(undefined);
    gateway.apply(ordered(3n, before));
    const writes = table.written.length;
    expect(gateway.repair()).toBe(false);
    table.flushed = true;
    expect(gateway.notReady()).toEqual(["another program removed the gateway's rules from the kernel"]);
    table.outcome = { ok: false, message: "busy" };
    expect(gateway.repair()).toBe(true);
    expect(gateway.notReady()).toHaveLength(1);
    table.outcome = { ok: true };
    expect(gateway.repair()).toBe(true);
    expect(gateway.notReady()).toEqual([]);
    expect(gateway.rewritten).toBe(1);
    expect(table.written).toHaveLength(writes + 1);
    expect(gateway.status().applied).toEqual(ordered(3n, before).fence);
  });

  test("keeps dropping all traffic if it has had no state", () => {
    gateway.start(undefined);
    table.flushed = true;
    gateway.repair();
    expect(table.last?.rules).toContain("dropped_closed");
  });

  test("fails if an earlier run wrote them, because coordinators send the state again only to a process that starts", () => {
    table.fence = ordered(3n, before).fence;
    gateway.start(undefined);
    table.flushed = true;
    expect(() => gateway.repair()).toThrow("restart the gateway");
  });
});
