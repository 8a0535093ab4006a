/** Chains of remaps on a LAN, behind BIRD and behind OVN. test/system/edges/edges.test.ts has single remaps. */
import { describe, expect, it } from "vitest";
import { expectContainersKept } from "../../system/edges/container-clients.ts";
import { LiveTraffic, runLiveSuite } from "../../system/edges/live-suite.ts";
import { kernelState } from "../../system/kernel-state.ts";
import { LabFixture } from "../../system/lab-fixture.ts";
import { inFull } from "../extent.ts";

describe("edge lan", { timeout: 900_000 }, () => {
  it.each(["ipv4", ...inFull("ipv6")] as const)(
    "keeps the connections of a neighbour, of a routed client and of an instance, in %s (X1, X2)",
    async (family) => {
      await using fixture = await LabFixture.start("edge-lan", { edge: "lan", hosts: "real", instances: 3, family });
      const before = await kernelState(fixture, "vm-c");
      const first = await runLiveSuite(new LiveTraffic(fixture, { clients: ["client1", "neighbour1"] }));
      expect(first.channel).toMatchObject({ kind: "direct", provenMtu: 1500 });
      expect(await kernelState(fixture, "vm-c")).toEqual(before);

      // The client's UDP sockets are not connected, so they get another source address when their host gets the address.
      const ofInstances = new LiveTraffic(fixture, { clients: ["vm-b"], udp: false });
      await ofInstances.open("vm-a");
      await ofInstances.move("vm-b");
      await ofInstances.end();
    },
  );

  it("keeps the connections of the instances' containers in IPv6 (X3)", async () => {
    await using fixture = await LabFixture.start("edge-lan", { edge: "lan", family: "ipv6" });
    await expectContainersKept(fixture, "vm-a", "vm-b");
  });
});

describe("edge routed", { timeout: 900_000 }, () => {
  it.each([...inFull("ipv4"), "ipv6"] as const)("keeps connections behind BIRD, in %s (X1, X2)", async (family) => {
    await using fixture = await LabFixture.start("edge-bgp", { edge: "bgp", hosts: "real", instances: 3, family });
    const routes = () =>
      fixture.exec("router1", "ip", family === "ipv4" ? "-4" : "-6", "route", "show", fixture.publicAddress);
    await expect.poll(routes, { timeout: 30_000 }).toContain("bird");
    const first = await runLiveSuite(new LiveTraffic(fixture, { options: ["--channel", "vxlan"] }));
    expect(first.channel).toMatchObject({ kind: "vxlan", provenMtu: family === "ipv4" ? 1450 : 1430 });
    expect(await routes()).toMatch(/^\S+ via (10\.0\.1\.11|2001:db8:1::11) [^\n]*\n?$/);
  });
});

describe("OVN with port security", { timeout: 900_000 }, () => {
  it("keeps connections to a floating IP whose virtual port moves (X1, X2)", async () => {
    await using fixture = await LabFixture.start("edge-ovn", { edge: "ovn", hosts: "real", instances: 3, mtu: 1442 });
    const first = await runLiveSuite(new LiveTraffic(fixture));
    expect(first.channel).toMatchObject({ kind: "vxlan", provenMtu: 1392 });
  });
});
