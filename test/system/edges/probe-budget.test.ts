/** Counts ARP and neighbour discovery on the clients' segment, as a switch with ARP inspection does. */
import { expect, test } from "vitest";
import { linkAddressFor } from "../../../services/lab/addresses.ts";
import { peakPerSecond } from "../../support/packet-rates.ts";
import { Capture } from "../capture.ts";
import { runAt } from "../link-changes.ts";
import { isolate, OperatedLab, untilWatching, withinMs } from "../operated-lab.ts";

const addresses = [110, 111, 112, 113, 114].flatMap((last) => [`10.0.1.${last}`, `2001:db8:1::${last}`]);
const patiently = { timeout: withinMs, interval: 250 };
const filters = {
  // The kernel confirms its IPv6 neighbours by unicast, and tests its own addresses without a sender.
  probes: "(arp[7] = 1 and arp[14:4] != arp[24:4]) or (icmp6 and ip6[40] = 135 and ip6[24] = 255 and ip6[8] != 0)",
  announcements: "(arp and arp[14:4] = arp[24:4]) or (icmp6 and ip6[40] = 136 and ip6[24] = 255)",
};

/** The kernel never asks for a permanent router, so all requests are the agent's. Eight further neighbours have left. */
const neighbours = `for router in 10.0.1.1 2001:db8:1::1; do ip neighbour replace $router lladdr ${linkAddressFor("10.0.1.1")} dev eth1; done
for i in 1 2 3 4 5 6 7 8; do ip neighbour add 10.0.1.6$i lladdr 02:00:00:00:09:0$i dev eth1 nud stale; done`;

test("hosts with ten addresses keep their budgets at rest, in a segment test and in a failover (X14, X15, W6, X9)", {
  timeout: 600_000,
}, async () => {
  await using lab = await OperatedLab.start("budget", {
    edge: "lan",
    hosts: "real",
    family: "dual",
    coordinators: 1,
    trackers: 1,
  });
  const { fixture, calls } = lab;
  await lab.configure("vm-b", "announcementsPerSecond: 6");
  for (const host of ["vm-a", "vm-b"]) await runAt(fixture, host, neighbours);
  const capture = (host: string, own: string, filter: string): Promise<Capture> =>
    Capture.start(fixture, host, "eth1", `ether src ${linkAddressFor(own)} and (${filter})`);
  await using ofHolder = await capture("vm-a", "10.0.1.11", filters.probes);
  await using ofStandby = await capture("vm-b", "10.0.1.12", filters.probes);
  await using announced = await capture("vm-b", "10.0.1.12", filters.announcements);
  const heldAt = async (host: string): Promise<string[]> => {
    const listed = await fixture.exec(host, "ip", "-o", "address", "show", "eth1");
    return addresses.filter((address) => listed.includes(` ${address}/`));
  };
  const expectServed = async (server: string): Promise<void> => {
    await expect.poll(() => heldAt(server), patiently).toEqual(addresses);
    for (const to of addresses) expect((await lab.open(fixture.client(), 1, { to })).servers).toEqual({ [server]: 1 });
  };

  await Promise.all(addresses.map((address) => calls.addAddress(address, "vm-a", undefined, { edge: "lan" })));
  {
    await using _wrongVlan = await isolate(fixture, "vm-b");
    for (const address of addresses) await calls.updateAddress(address, { standbys: ["vm-b"] });
    const { id } = await fixture.remap("vm-b", "no");
    const { error } = await lab.remapWhere(id, "aborted", ({ phase }) => phase === "aborted");
    expect(error?.message).toContain("vm-b is not on the clients' segment");
  }
  await expectServed("vm-a");
  // Meanwhile the standby learns who holds the addresses.
  for (let wait = 0; wait < 2; wait++) await untilWatching(fixture, "vm-b");
  await lab.kill(await lab.leader());
  {
    await using _partition = await isolate(fixture, "vm-a");
    await expectServed("vm-b");
    for (const [packets, limit] of [
      [ofHolder, 10],
      [ofStandby, 10],
      [announced, 6],
    ] as const) {
      const timesMs = await packets.timesMs();
      expect(timesMs.length).toBeGreaterThan(limit);
      expect(peakPerSecond(timesMs)).toBeLessThanOrEqual(limit);
    }
  }
  await expect.poll(() => heldAt("vm-a"), patiently).toEqual([]);
  await expectServed("vm-b");
});
