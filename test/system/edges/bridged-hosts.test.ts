/** Hosts on a LAN whose devices are bridges that pass their frames to the firewall, as on a hypervisor with Docker. */
import { test } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { LabFixture } from "../lab-fixture.ts";
import { bridgeFiltering, intoBridge, runAt } from "../link-changes.ts";
import { LiveTraffic } from "./live-suite.ts";

test.each([
  ["the bridge", { family: "ipv4" }] as const,
  ...inSoak(["the bridge by IPv6", { family: "ipv6" }] as const),
  ...inSoak(["another device", { hosts: "real" }] as const),
])("a direct channel between filtering bridges keeps the clients that arrive at %s", async (_, options) => {
  await using fixture = await LabFixture.start("edge-bridged", {
    edge: "lan",
    coordinators: 1,
    trackers: 1,
    ...options,
  });
  // The default routes of real hosts stay on their uplinks.
  const script = intoBridge("eth0", "br0")
    .replace(/^for hop.*$/m, (line) => ("hosts" in options ? "" : line))
    // The holder's agent may bring the public address to the bridge before the script does.
    .replace("ip address add", "ip address replace");
  for (const host of ["vm-a", "vm-b"]) await runAt(fixture, host, `${bridgeFiltering(1)}\n${script}`);
  const traffic = new LiveTraffic(fixture, { options: ["--channel", "direct"] });
  await traffic.open("vm-a");
  await traffic.move("vm-b");
});
