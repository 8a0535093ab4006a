/** The devices of two hosts change while one has old connections of a floating address, and the other holds it. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { doubtfulPacketsPerSecond } from "../../../src/host/dataplane/floating/peer-rules.ts";
import { inSoak } from "../../support/variants.ts";
import { bridgeFiltering, intoBridge, newLinkAddress } from "../link-changes.ts";
import { Lan } from "./lan.ts";
import { Traffic } from "./traffic.ts";

describe.each([...inSoak(4), 6] as const)(
  "old connections of a floating IPv%i address",
  { timeout: 120_000 },
  (family) => {
    let lan: Lan;
    let traffic: Traffic;
    const announceHolder = () => {
      for (const neighbour of ["near", "router", "lb1"]) lan.point(neighbour, "lb2");
    };

    beforeAll(async () => {
      lan = new Lan(family);
      lan.move("lb1");
      await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
      traffic = new Traffic(lan, { from: ["far"] });
      await traffic.open("old", "lb1");
      lan.move("lb2");
      await traffic.expectProgress();
    }, 120_000);

    afterAll(() => lan?.[Symbol.asyncDispose]());

    async function expectFollowed(): Promise<void> {
      for (const host of lan.hosts) await lan.untilHealthy(host);
      expect(lan.sh("far", "grep Icmp6InRedirects /proc/net/snmp6")).toMatch(/\s0\n/);
      await traffic.expectProgress();
      await traffic.expectProgress();
    }

    it.each(["lb1", "lb2"])("follow a new link-layer address of %s (Z9)", async (host) => {
      lan.sh(host, newLinkAddress("eth0", `02:ba:00:00:99:0${host.at(-1)}`));
      announceHolder();
      await expectFollowed();
    });

    it.each(["lb1", "lb2"])("follow %s onto a bridge that passes packets to the firewall (Z9)", async (host) => {
      lan.sh(host, `${bridgeFiltering(1)}\n${intoBridge("eth0", "br0")}`);
      await expectFollowed();
    });

    it("have all stayed, and new ones go to the holder (Z1, Z2)", async () => {
      await traffic.open("new", "lb2");
      for (const group of ["old", "new"]) await traffic.close(group);
    });
  },
);

it("no packet keeps circling while the holder's agent has not noticed a peer's new link-layer address (Z3)", async () => {
  await using lan = new Lan(4);
  lan.move("lb1");
  await Promise.all([lan.install(), lan.serve("lb1")]);
  const traffic = new Traffic(lan, { from: ["far"], udp: false });
  await traffic.open("old", "lb1");
  lan.move("lb2");
  await expect.poll(() => lan.listed("lb1"), { timeout: 60_000 }).toMatchObject({ holders: [lan.own("lb2")] });
  const received = (): number => Number(lan.sh("lb1", "cat /sys/class/net/eth0/statistics/rx_packets"));
  lan.signal("agent-lb2", "SIGSTOP");
  const [beganMs, before] = [performance.now(), received()];
  lan.sh("lb1", newLinkAddress("eth0", "02:ba:00:00:99:01"));
  await expect.poll(received, { timeout: 60_000, interval: 500 }).toBeGreaterThan(before + 100);
  const packets = received() - before;
  lan.signal("agent-lb2", "SIGCONT");
  expect(packets).toBeLessThan(1_000 + (2 * doubtfulPacketsPerSecond * (performance.now() - beganMs)) / 1_000);
});
