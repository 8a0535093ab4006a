/** Released agents have chains, sets and counters for each address. This version moves their content into shared sets. */
import { expect, it } from "vitest";
import { releases, unpackCheckout } from "../../support/checkout.ts";
import { counted } from "../../system/kernel-state.ts";
import { holdConnections, startCrowdedCluster, untilServedBy } from "../../system/many-addresses/crowded-cluster.ts";
import { untilMoved } from "../../system/many-addresses/drain.ts";
import { startReleased } from "../../system/released-service.ts";

const hosts = ["vm-b", "vm-a"];
const patiently = { timeout: 60_000 };

/** The keys in the sets whose names match, without an own address before them. Each has its remaining seconds. */
function handshakesIn(ruleset: string, name: string): Map<string, number> {
  const sets = ruleset.match(new RegExp(`set ${name} \\{[^}]*`, "g")) ?? [];
  const elements = sets.join().matchAll(/([\d.]+ \. \d+ \. \d+) timeout \w+ expires (?:(\d+)m(?!s))?(?:(\d+)s)?/g);
  return new Map(Array.from(elements, ([, key = "", minutes = 0, seconds = 0]) => [key, 60 * +minutes + +seconds]));
}

it.each(["0.7.0", "0.6.0"] as const)(
  "agents that are upgraded in a drain of %s keep the connections of six addresses, and go back after its end (D46)",
  { timeout: 500_000 },
  async (version) => {
    using released = await unpackCheckout(releases[version]);
    await using cluster = await startCrowdedCluster("lan", 6);
    const { lab, addresses } = cluster;
    const client = lab.fixture.client();
    const rulesetOf = (host: string) => lab.fixture.exec(host, "nft", "list", "ruleset");
    for (const host of hosts) {
      await lab.kill(host);
      await lab.fixture.nft(host, "flush ruleset");
      await startReleased(lab, released, `agent-${host}`);
    }
    const lostAtSource = await holdConnections(client, addresses);
    await untilMoved(lab, await lab.calls.drain({ source: "vm-a" }), addresses.length);
    await untilServedBy("vm-b", client, addresses);
    const lostAtTarget = await holdConnections(client, addresses);
    const expectAllOpen = async () =>
      expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
    await expectAllOpen();

    for (const host of hosts) {
      const before = await rulesetOf(host);
      expect(before).toMatch(/counter followed_packets_\d/);
      await lab.restart(host);
      await lab.connected(host);
      await expect.poll(() => rulesetOf(host), patiently).not.toMatch(/ (followed_packets|follow|udp_sent|bound)_\d/);
      const packets = Array.from(before.matchAll(/counter followed_packets_\d+ \{\s+packets (\d+)/g), ([, count]) =>
        Number(count),
      );
      expect((await counted(lab.fixture, host, "followed")).packets).toBeGreaterThanOrEqual(
        packets.reduce((sum, count) => sum + count),
      );
      // Only the kernel knows which handshakes the holder has accepted.
      const [earlier, now] = [
        handshakesIn(before, "own_syn_\\d+"),
        handshakesIn(await rulesetOf(host), "own_syn_p\\d+"),
      ];
      if (host === "vm-b") expect(earlier.size).toBeGreaterThanOrEqual(addresses.length);
      for (const [key, seconds] of earlier) expect(now.get(key), key).toBeLessThanOrEqual(seconds);
      await expectAllOpen();
    }
    await untilMoved(lab, await lab.calls.drain({ source: "vm-a", resume: true }), addresses.length);
    await untilServedBy("vm-a", client, addresses);
    await expectAllOpen();

    // The connections at vm-b hold the remaps of the resume open.
    for (const { id } of await lab.calls.listRemaps({ openOnly: true }))
      await lab.fixture.baton("remaps", "cut", id, "--yes");
    await expect.poll(() => lab.calls.listRemaps({ openOnly: true }), patiently).toEqual([]);
    for (const host of hosts) {
      await expect.poll(() => rulesetOf(host), patiently).not.toContain("members_link");
      await startReleased(lab, released, `agent-${host}`);
      await expect.poll(() => rulesetOf(host), patiently).not.toMatch(/_p\d+ \{/);
      expect(await lostAtSource("vm-a")).toEqual([]);
    }
    await untilMoved(lab, await lab.calls.drain({ source: "vm-a" }), addresses.length);
    await untilServedBy("vm-b", client, addresses);
    expect(await lostAtSource("vm-a")).toEqual([]);
  },
);
