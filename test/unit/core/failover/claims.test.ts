import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentAddress } from "../../../../src/core/node/state.ts";
import { Random } from "../../../simulation/random.ts";
import { LanHost } from "../../../support/simulated-lan.ts";

const address = "10.0.1.100" as IpAddress;
const hostAddress = "10.0.1.11" as IpAddress;
const place = { address, hostAddress };
const order = { ...place, generation: 1n, checked: address };

function entry(generation: bigint, announce?: "lan" | "routed", more: Partial<AgentAddress> = {}) {
  const steady = { egress: { kind: "normal" }, holdOpens: false, follows: [], watchDrain: false, cut: false } as const;
  const onHost = { hostAddress, ...(announce && { announce }) };
  return { addresses: [{ address, private: address, generation, ...steady, onHost, ...more }] };
}

/** a holds the address, and b and c are its standbys. */
function lan(hasRouter = false) {
  const hosts = [new LanHost("a"), new LanHost("b"), new LanHost("c")] as const;
  const [a, b, c] = hosts;
  const holders = (): string =>
    hosts.flatMap((one) => (one.cable === "plugged" && one.has.has(address) ? one.name : [])).join("");
  /** Who could answer clients, without repetitions. */
  const run = (rounds: number): string[] => {
    const seen = [holders()];
    for (let round = 0; round < rounds; round++)
      for (const host of hosts) {
        host.round(hosts, hasRouter);
        if (holders() !== seen.at(-1)) seen.push(holders());
      }
    return seen;
  };
  a.take(entry(1n, "lan"));
  a.watch({ claims: [order] });
  for (const [turn, host] of [b, c].entries()) host.watch({ claims: [{ ...order, turn }] });
  expect(run(20)).toEqual(["", "a"]);
  return { a, b, c, hosts, run };
}

describe("a host that is told to hold an address (X8)", () => {
  it("leaves it to a machine that answers, and takes it when that one is gone", () => {
    const { a, b, c, run } = lan();
    b.hasAgent = false;
    c.take(entry(1n, "lan"));
    expect(run(40)).toEqual(["a"]);
    expect(c.claims.troubles().join()).toContain("does not announce 10.0.1.100, because a answers");
    a.cable = "unplugged";
    expect(run(5)).toEqual(["", "c"]);
  });

  it("does not ask in a remap, or when only its agent restarts", () => {
    const { a, b, run } = lan();
    a.restart("agent");
    expect(run(20)).toEqual(["a"]);
    b.take(entry(2n));
    b.take(entry(2n, "lan"));
    expect(run(4)).toEqual(["ab"]);
    a.take(entry(1n));
    expect(run(40)).toEqual(["b"]);
  });

  it("comes before its standbys when all start together", () => {
    const { hosts, run } = lan();
    for (const host of hosts) host.restart("host");
    expect(run(40)).toEqual(["", "a"]);
  });

  it("announces a routed address with standbys after a reboot only if a leader confirms it", () => {
    const host = new LanHost("a");
    const announced = () => host.state.addresses[0]?.onHost?.announce;
    host.take(entry(1n, "routed"));
    host.restart("host");
    expect(announced()).toBe("routed");
    host.watch({ claims: [order] });
    host.restart("agent");
    expect(announced()).toBe("routed");
    host.restart("host");
    host.watch({ claims: [{ ...order, generation: 2n }] });
    expect(announced()).toBeUndefined();
    host.watch({ claims: [order] });
    expect(announced()).toBe("routed");
  });
});

describe("standbys without a leader (W6)", () => {
  it("take over in their order, and a former holder that returns never answers", () => {
    const { a, b, c, run } = lan();
    a.cable = "unplugged";
    expect(run(6)).toEqual(["", "b"]);
    b.restart("agent");
    expect(run(20)).toEqual(["b"]);
    b.cable = "unplugged";
    expect(run(9)).toEqual(["", "c"]);
    a.restart("host");
    for (const host of [a, b]) host.cable = "plugged";
    expect(run(40)).toEqual(["c"]);
    expect(c.claims.reports()).toMatchObject([{ holds: true, takenFrom: 1n }]);
  });

  it.each<[string, (host: LanHost) => unknown]>([
    ["fails its check", (host) => Object.assign(host, { isHealthy: false })],
    ["has no carrier", (host) => Object.assign(host, { cable: "unplugged" })],
    ["no longer hears its router", (host) => Object.assign(host, { cable: "isolated" })],
  ])("pass one that %s", (_, spoil) => {
    const { a, b, run } = lan(true);
    spoil(b);
    a.cable = "unplugged";
    expect(run(40)).toEqual(["", "c"]);
    expect(b.has.size).toBe(0);
  });

  it("leave the address to a holder without an agent", () => {
    const { a, run } = lan();
    a.hasAgent = false;
    expect(run(40)).toEqual(["a"]);
  });

  it("wait while a leader renews its veto", () => {
    const { a, b, c, run } = lan();
    for (const host of [a, c]) host.cable = "isolated";
    for (const veto of [1, 2, 3]) {
      b.watch({ claims: [{ ...order, turn: 0, veto }] });
      expect(run(6)).toEqual([""]);
    }
    expect(run(3)).toEqual(["", "b"]);
  });

  it("stop draining towards the dead holder, and hold back resets for three seconds (W10)", () => {
    const { a, b, run } = lan();
    b.take({ ...entry(0n, undefined, { egress: { kind: "channel", link: 1 }, cut: true }), discards: [address] });
    a.cable = "unplugged";
    run(11);
    expect(b.state.addresses).toMatchObject([{ egress: { kind: "normal" }, cut: false, quiet: true }]);
    expect(b.state.discards).toBeUndefined();
    run(1);
    expect(b.state.addresses[0]?.quiet).toBeUndefined();
  });

  it("take an address from a living holder only by force", () => {
    const { c, run } = lan();
    c.claims.takeByHand(place, false);
    expect(run(20)).toEqual(["a"]);
    c.claims.takeByHand(place, true);
    expect(run(20)).toEqual(["a", "ac", "c"]);
  });
});

describe("two holders (X9)", () => {
  it("end with the newer one, and the older one keeps its connections", () => {
    const { a, run } = lan();
    a.cable = "isolated";
    run(20);
    a.cable = "plugged";
    expect(run(6)).toEqual(["ab", "b"]);
    expect(a.state.addresses).toEqual(entry(1n, undefined, { quiet: true }).addresses);
  });

  it("end with the target of a remap, also if its source had taken its own address by force", () => {
    const { a, b, run } = lan();
    a.restart("host");
    a.claims.takeByHand(place, true);
    run(20);
    b.take(entry(2n));
    b.take(entry(2n, "lan"));
    a.take(entry(1n, undefined, { cut: true }));
    expect(run(40)).toEqual(["b"]);
  });

  it("are reported if the other one has no claim", () => {
    const { a, c, run } = lan();
    Object.assign(c, { hasAgent: false, has: new Set([address]) });
    expect(run(14)).toEqual(["ac"]);
    expect(a.claims.troubles().join()).toContain("has two holders, because c answers");
    c.has.clear();
    run(5);
    expect(a.claims.troubles()).toEqual([]);
  });

  it("become exactly one after any series of faults", async () => {
    const fault = fc.constantFrom("plugged", "unplugged", "isolated", "agent", "host");
    const steps = fc.array(fc.tuple(fc.constantFrom(0, 1, 2), fault, fc.nat(14)), { maxLength: 30, size: "max" });
    const property = fc.property(steps, fc.boolean(), (faults, hasRouter) => {
      const { hosts, run } = lan(hasRouter);
      for (const [index, kind, rounds] of faults) {
        if (kind === "agent" || kind === "host") hosts[index].restart(kind);
        else hosts[index].cable = kind;
        run(rounds);
      }
      for (const host of hosts) host.cable = "plugged";
      run(16);
      expect(run(30).join()).toMatch(/^[abc]$/);
    });
    await fc.assert(property, { numRuns: 300, seed: 1 });
  });
});

describe("a host whose cable loses frames (W15)", () => {
  const seeds = Array.from({ length: 20 }, (_, index) => index + 1);
  const spoil = (host: LanHost, share: number, seed: number): void => {
    const random = new Random(seed);
    host.loses = () => random.chance(share);
  };

  it.each([0.3, 0.5, 0.7, 0.9])("takes no address from a living holder at a loss of %s, and says why", (share) => {
    for (const seed of seeds.slice(0, 6)) {
      const { b, run } = lan(true);
      spoil(b, share, seed);
      expect(run(600), `seed ${seed}`).toEqual(["a"]);
      expect(b.claims.troubles().join(), `seed ${seed}`).toContain("loses packets");
    }
  });

  it.each([true, false])("does not take back what it has lost to a standby (router: %s)", (hasRouter) => {
    for (const seed of seeds.slice(0, 6)) {
      const { a, c, run } = lan(hasRouter);
      c.hasAgent = false;
      a.cable = "isolated";
      run(8);
      a.cable = "plugged";
      spoil(a, 0.7, seed);
      expect(run(600), `seed ${seed}`).toEqual(["ab", "b"]);
    }
  });

  it.each([
    [0.1, true, 10],
    [0.3, true, 25],
    [0.3, false, 10],
  ])("replaces a dead holder at a loss of %s (router: %s) within %i s", (share, hasRouter, seconds) => {
    for (const seed of seeds) {
      const { a, b, c, run } = lan(hasRouter);
      c.hasAgent = false;
      spoil(b, share, seed);
      run(240);
      a.cable = "unplugged";
      expect(run(4 * seconds), `seed ${seed}`).toEqual(["", "b"]);
    }
  });

  it("is as fast as before once its cable is mended, and has no trouble", () => {
    const { a, b, run } = lan(true);
    spoil(b, 0.5, 1);
    run(240);
    spoil(b, 0, 1);
    run(125);
    expect(b.claims.troubles()).toEqual([]);
    a.cable = "unplugged";
    expect(run(5)).toEqual(["", "b"]);
  });

  it("differs from one whose router is down, which takes over in the usual time", () => {
    const { a, b, hosts, run } = lan(true);
    for (const host of hosts) host.isRouterUp = false;
    expect(run(40)).toEqual(["a"]);
    expect(b.claims.troubles()).toEqual([]);
    a.cable = "unplugged";
    expect(run(5)).toEqual(["", "b"]);
  });
});

describe("a departed host (W13)", () => {
  it("takes no address once it knows of its revocation, and gives up one that it has taken", () => {
    const { a, b, c, run } = lan();
    b.claims.isRevoked = true;
    a.cable = "unplugged";
    expect(run(20)).toEqual(["", "c"]);
    c.claims.isRevoked = true;
    expect(run(40)).toEqual(["c", ""]);
  });

  it("keeps what a leader has given it, until it reboots", () => {
    const { a, b, run } = lan();
    a.claims.isRevoked = true;
    b.watch({ claims: [{ ...order, turn: 0 }], departed: ["a"] });
    a.restart("agent");
    expect(run(40)).toEqual(["a"]);
    a.restart("host");
    expect(run(40)).toEqual(["", "b"]);
  });

  it.each(["isolated", "unplugged"] as const)("loses the address to a holder that was %s", (cable) => {
    const { a, run } = lan();
    a.watch({ departed: ["b"], ...(cable === "unplugged" && { claims: [order] }) });
    a.cable = cable;
    expect(run(20)).toEqual(["", "b"]);
    a.cable = "plugged";
    expect(run(60).slice(-2)).toEqual(["ab", "a"]);
  });

  it("loses the address to a standby", () => {
    const { a, c, run } = lan();
    c.watch({ claims: [{ ...order, turn: 1 }], departed: ["b"] });
    a.cable = "unplugged";
    expect(run(60)).toEqual(["", "b", "bc", "c"]);
  });

  it("keeps an address that it has got after joining again, while the former holder was away", () => {
    const { a, b, run } = lan();
    a.watch({ claims: [order], departed: ["b"] });
    a.cable = "unplugged";
    b.take(entry(2n, "lan"));
    run(20);
    a.cable = "plugged";
    expect(run(60)).toEqual(["b"]);
  });
});
