import { describe, expect, it } from "vitest";
import { FormerHolders } from "../../../../src/core/failover/former-holders.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";

const [address, host] = ["10.0.1.100", "10.0.1.11"] as [IpAddress, IpAddress];
const link = { id: 1, localPrivate: address, peerPrivate: host, ownerEnd: false };

/** Each step is the number of unanswered requests, and what the holder does. Returns who gets the old clients' packets. */
function run(
  ...steps: (readonly [number, "follows" | "follows a host that answers ARP" | "has taken" | "rests"])[]
): string[] {
  const former = new FormerHolders();
  return steps.map(([unanswered, role]) => {
    const state = { addresses: [], links: role.startsWith("follows") ? [link] : [] } as unknown as AgentState;
    const silences = new Map([[host, { unanswered, forMs: (unanswered - 1) * 250 }]]);
    const facts = {
      silences,
      claimed: [{ address, isFree: !role.endsWith("ARP"), isContested: false, isTaken: role === "has taken" }],
    };
    const [result] = former.applyTo(state, facts).links;
    if (result?.ownerDead) expect(former.awaited).toEqual([host]);
    if (result === undefined || result.ownerDead) return "holder";
    return result.udp?.flows === "move" ? "owner, without UDP" : "owner";
  });
}

describe("the clients of a former LAN holder (W10)", () => {
  it("reach the new holder after three seconds, until the former one is back", () => {
    expect(run([6, "follows"], [11, "follows"], [1, "follows"])).toEqual(["owner", "holder", "owner, without UDP"]);
  });

  it.each([
    [2_400, true],
    [2_500, undefined],
  ])("get resets by the clock if a busy host has taken the address: %i ms", (forMs, quiet) => {
    const state = {
      addresses: [{ address, quiet: true, onHost: { announce: "lan" } }],
      links: [],
    } as unknown as AgentState;
    const facts = {
      silences: new Map([[host, { unanswered: 7, forMs }]]),
      claimed: [{ address, isFree: true, isContested: false, isTaken: true }],
    };
    expect(new FormerHolders().applyTo(state, facts).addresses[0]?.quiet).toBe(quiet);
  });

  it("get no resets once the former holder is heard on the LAN, also before its first echo reply (W11)", () => {
    const former = new FormerHolders();
    const entry = { address, quiet: true, onHost: { announce: "lan" } };
    const state = { addresses: [entry], links: [link] } as unknown as AgentState;
    const silences = new Map([[host, { unanswered: 40, forMs: 10_000 }]]);
    const results = [false, true].map((isContested) => {
      const claimed = [{ address, isFree: !isContested, isContested, isTaken: true }];
      const { addresses, links } = former.applyTo(state, { silences, claimed });
      return { quiet: addresses[0]?.quiet, ownerDead: links[0]?.ownerDead };
    });
    expect(results).toEqual([{ ownerDead: true }, { quiet: true }]);
  });

  it("lose nothing in a shorter outage", () => {
    expect(run([6, "follows"], [10, "follows"], [1, "follows"])).toEqual(["owner", "owner", "owner"]);
  });

  it("wait for a source that answered when the address moved", () => {
    expect(run([1, "follows"], [50, "follows"])).toEqual(["owner", "owner"]);
    expect(run([50, "follows a host that answers ARP"], [60, "follows"])).toEqual(["owner", "owner"]);
  });

  it("keep their UDP flows at the new holder when a leader adopts the takeover, but not in a later remap", () => {
    const seen = run([20, "has taken"], [1, "has taken"], [1, "follows"], [1, "rests"], [1, "follows"]);
    expect(seen).toEqual(["holder", "holder", "owner, without UDP", "holder", "owner"]);
  });
});
