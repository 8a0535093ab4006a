/** Claims to many addresses. The simulated hosts announce nothing, so a standby learns only what its few questions show. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { LanRates } from "../../../../src/core/failover/packet-budget.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { peakPerSecond } from "../../../support/packet-rates.ts";
import { LanHost } from "../../../support/simulated-lan.ts";
import { plain } from "../../host/dataplane/agent-states.ts";

const hostAddress = "10.0.0.11" as IpAddress;
const addressAt = (host: number, index: number): IpAddress => `10.0.${host + 1}.${index + 1}` as IpAddress;
const entryOf = (address: IpAddress, generation = 1n) =>
  ({ ...plain, address, private: address, generation, onHost: { hostAddress, announce: "lan" } }) as const;

/** Each host holds so many addresses. The hosts after it are their standbys, in a ring. */
function lan(counts: readonly number[], rates: LanRates = {}) {
  const hosts = counts.map((_, index) => new LanHost(`host${index}`, rates));
  const all = counts.flatMap((length, at) =>
    Array.from({ length }, (_, index) => ({ at, address: addressAt(at, index) })),
  );
  const ordersOf = (index: number) =>
    all.map(({ at, address }) => ({
      ...{ address, hostAddress, generation: 1n, checked: address },
      ...(at !== index && { turn: (index - at - 1 + hosts.length) % hosts.length }),
    }));
  /** Returns how many addresses each host has. */
  const run = (rounds: number): number[] => {
    for (let round = 0; round < rounds; round++) for (const host of hosts) host.round(hosts, true);
    return hosts.map(({ has }) => has.size);
  };
  for (const [index, host] of hosts.entries()) {
    host.take({ addresses: all.filter(({ at }) => at === index).map(({ address }) => entryOf(address)) });
    host.watch({ claims: ordersOf(index) });
  }
  expect(run(20 + 3 * all.length)).toEqual(counts);
  const [a, b, c] = hosts as [LanHost, LanHost, LanHost];
  return { a, b, c, hosts, all, run, ordersOf };
}

describe("probes (X14)", () => {
  it.each([[[1, 0]], [[60, 0, 0]], [[20, 20]], [[2, 2, 2, 2, 2, 2, 2, 2]]])(
    "and their answers stay few at rest, with %j addresses",
    (counts) => {
      const { hosts, run } = lan(counts);
      for (const { sentMs } of hosts) {
        expect(peakPerSecond(sentMs.probes)).toBeLessThanOrEqual(10);
        Object.assign(sentMs, { probes: [], answers: [] });
      }
      expect(run(80)).toEqual(counts);
      for (const { sentMs } of hosts) expect(peakPerSecond(Object.values(sentMs).flat())).toBeLessThanOrEqual(7);
    },
  );

  it("stay within the budget in any series of faults, after which each address has one holder (X9)", async () => {
    const fault = fc.constantFrom("plugged", "unplugged", "isolated", "agent", "host");
    const steps = fc.array(fc.tuple(fc.constantFrom("a", "b", "c"), fault, fc.nat(30)), { maxLength: 12 });
    const property = fc.property(steps, (faults) => {
      const site = lan([6, 3, 0]);
      for (const [name, kind, rounds] of faults) {
        if (kind === "agent" || kind === "host") site[name].restart(kind);
        else site[name].cable = kind;
        site.run(rounds);
      }
      for (const host of site.hosts) host.cable = "plugged";
      site.run(80);
      expect(site.hosts.flatMap(({ has }) => [...has]).sort()).toEqual(site.all.map(({ address }) => address));
      for (const { sentMs } of site.hosts) expect(peakPerSecond(sentMs.probes)).toBeLessThanOrEqual(10);
    });
    await fc.assert(property, { numRuns: 40, seed: 1 });
  });

  it("let a rebooted host take all its addresses at once if the operator allows more (X8)", () => {
    const { a, run } = lan([40], { probesPerSecond: 250 });
    a.restart("host");
    expect([run(3), run(1)]).toEqual([[0], [40]]);
  });
});

describe("a standby that watches a host (W6)", () => {
  it.each([
    ["sends heartbeats", true, 5],
    ["has no agent", false, 6],
  ])("takes all addresses of one that %s at once, and the next standby takes none", (_, hasAgent, rounds) => {
    const { a, run } = lan([40, 0, 0]);
    a.hasAgent = hasAgent;
    expect(run(40)).toEqual([40, 0, 0]);
    a.cable = "isolated";
    expect(run(rounds - 1)).toEqual([40, 0, 0]);
    for (let round = 0; round < 80; round++) expect(run(1)).toEqual([40, 40, 0]);
  });

  it("is as fast with many hosts, and reports the silence in the first round", () => {
    const { a, b, run } = lan([3, 3, 3, 3, 3, 3]);
    a.cable = "isolated";
    run(1);
    expect(b.claims.reports().filter(({ unanswered }) => unanswered > 0)).toHaveLength(3);
    expect(run(4)).toEqual([3, 6, 3, 3, 3, 3]);
  });

  it.each([true, false])("takes only the address that a living host has lost (agent: %s)", (hasAgent) => {
    const { a, b, run } = lan([10, 0]);
    a.take({ addresses: a.state.addresses.slice(1) });
    a.hasAgent = hasAgent;
    run(24);
    expect([...b.has]).toEqual([addressAt(0, 0)]);
  });

  it("does not take an address that a leader has moved away from the dead host", () => {
    const { a, b, c, run, ordersOf } = lan([40, 0, 0]);
    const moved = addressAt(0, 20);
    Object.assign(c, { hasAgent: false, has: new Set([moved]) });
    b.watch({ claims: ordersOf(1).map((one) => (one.address === moved ? { ...one, generation: 2n } : one)) });
    a.cable = "isolated";
    expect(run(20)).toEqual([40, 39, 1]);
  });

  it("takes nothing while it is cut off, or from a standby that has taken over meanwhile", () => {
    const { a, b, run } = lan([40, 0, 0]);
    for (const host of [a, b]) host.cable = "isolated";
    run(20);
    b.cable = "plugged";
    for (let round = 0; round < 80; round++) expect(run(1)).toEqual([40, 0, 40]);
  });
});

describe("a former holder of many addresses", () => {
  function healed(cable: LanHost["cable"], rates?: LanRates) {
    const site = lan([60, 0], rates);
    site.a.cable = cable;
    site.run(20);
    site.a.cable = "plugged";
    return site;
  }

  it.each(["isolated", "unplugged"] as const)(
    "that was %s gives way at once, and its clients get no resets (X9, W11)",
    (cable) => {
      const { b, run } = healed(cable);
      run(2);
      for (let round = 0; round < 100; round++) {
        expect(run(1)).toEqual([0, 60]);
        expect(b.state.addresses.every(({ quiet }) => quiet)).toBe(true);
        expect(b.claims.troubles()).toEqual([]);
      }
    },
  );

  it("gives way at the pace of the announcements, if they have one (X15)", () => {
    const { hosts, run } = healed("isolated", { announcementsPerSecond: 4 });
    expect(run(64)).toEqual([0, 60]);
    expect(hosts.map(({ sentMs }) => peakPerSecond(sentMs.claims))).toEqual([4, 4]);
  });
});
