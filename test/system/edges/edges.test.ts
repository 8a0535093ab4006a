/** Remaps on networks without gateways that agents flip: a LAN, BIRD, and OVN with port security. */
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { labAddresses } from "../../../services/lab/foreign/addresses.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { killService } from "../../../services/lab/services.ts";
import { hasVariants } from "../../support/variants.ts";
import { kernelState } from "../kernel-state.ts";
import { LabFixture, until } from "../lab-fixture.ts";
import { expectContainersKept } from "./container-clients.ts";
import { expectHidden } from "./hidden-address.ts";
import { LiveTraffic, moveOnce } from "./live-suite.ts";
import { expectOwnClientsCounted } from "./own-clients.ts";
import { rehearsed } from "./rehearsed.ts";

describe("edge lan", () => {
  if (hasVariants)
    it("needs no default route, evacuates several addresses, and refuses options of the gateways", async () => {
      await using fixture = await LabFixture.start("edge-lan", { edge: "lan" });
      for (const host of ["vm-a", "vm-b"]) await fixture.exec(host, "ip", "route", "del", "default");
      const addresses = [fixture.publicAddress, "10.77.0.102"];
      await fixture.baton("addresses", "add", "10.77.0.102", "--instance", "vm-a", "--edge", "lan", "--tunnel");
      for (const option of ["--port=tcp/80", "--steer=source", "--return=direct"]) {
        const refused = await fixture.baton("remap", fixture.publicAddress, "--to", "vm-b", "--dry-run", option);
        expect(`${refused.code} ${JSON.stringify(refused.json)}`, option).toMatch(/^3 .*edge lan /);
      }
      const all = addresses.map((address) => new LiveTraffic(fixture, { address, clients: ["neighbour1"] }));
      for (const traffic of all) await traffic.open("vm-a");
      const options = ["--yes", "--linger", "200ms", "--udp-idle", "8s", "--wait", "draining"];
      expect(await fixture.baton("evacuate", "vm-a", ...options)).toMatchObject({ code: 0 });
      for (const traffic of all) {
        await traffic.expectVisitsAt("vm-b");
        await traffic.expectAlive();
        await expectHidden(fixture.namespace("vm-a"), fixture.namespace("vm-b"), traffic.address);
      }
      await Promise.all(all.map((traffic) => traffic.end()));
      for (const { address } of [...labAddresses(fixture.lab.plan), { address: "10.77.0.102" }])
        expect(await fixture.baton("addresses", "rm", address)).toMatchObject({ code: 0 });
      const left = () => fixture.exec("vm-b", "sh", "-c", "ip -o address; ip -o link; ip rule");
      await expect
        .poll(left, { timeout: 60_000 })
        .not.toMatch(/10\.77\.0\.10\d|baton-(copies|routed)|baton\d|proto|suppress/);
    });

  it("serves a neighbour that misses the announcement, drains until it has noticed, and counts clients on the instances (X3)", async () => {
    await using fixture = await LabFixture.start("edge-lan", { edge: "lan" });
    const { publicAddress } = fixture;
    const entry = ["10.77.0.100", "dev", "eth0"];
    await fixture.exec("neighbour1", "ip", "neighbour", "replace", ...entry, "lladdr", "02:ba:0a:4d:00:0b");
    const client = fixture.client("neighbour1");
    await client.visit(publicAddress, 100);
    const { id } = await fixture.remap("vm-b", "draining", "--linger", "2s");
    const seen = (await client.report()).visits.length;
    await until(
      "visits for three times the linger",
      60_000,
      async () => (await client.report()).visits.length > seen + 60,
    );
    expect(await fixture.show(id)).toMatchObject({ phase: "draining" });
    // The holder has forwarded only its own proofs.
    expect(readFileSync(fixture.lab.directory.log("agent-vm-b"), "utf8")).not.toContain("does not forward");
    await fixture.exec("neighbour1", "ip", "neighbour", "del", ...entry);
    await fixture.follow(id, ({ phase }) => phase === "completed", 120_000);
    const visits = await client.rest();
    expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
    expect(visits.at(-1)?.server).toBe("vm-b");
    await expectOwnClientsCounted(fixture, "vm-b", "vm-a");
    const counted = async () => (await fixture.baton("flows", publicAddress, "--port", "tcp")).json.flat();
    await expect.poll(counted, { timeout: 60_000 }).toHaveLength(5);
    expect((await fixture.baton("addresses", "rm", publicAddress)).json).toEqual([
      { removed: publicAddress, connections: 5 },
    ]);
  });

  if (hasVariants)
    it("keeps the connections of the instances' containers (X3)", async () => {
      await using fixture = await LabFixture.start("edge-lan", { edge: "lan" });
      await expectContainersKept(fixture, "vm-a", "vm-b");
    });

  it("proves and takes the clients' way on a second device, and is judged by baton rehearse (X11)", async () => {
    await using fixture = await LabFixture.start("edge-lan", { edge: "lan", hosts: "real" });
    const before = await kernelState(fixture, "vm-b");
    for (const way of ["iifname", "oifname"]) {
      await fixture.nft(
        "vm-b",
        `table inet uplink { chain c { type filter hook forward priority 0; ${way} eth1 drop; }; }`,
      );
      const { id } = await fixture.remap("vm-b", "no", "--channel", "direct");
      const { error } = await fixture.follow(id, ({ phase }) => phase === "aborted", 120_000);
      expect(error, way).toMatchObject({ code: "CHANNEL_UNPROVEN" });
      await fixture.nft("vm-b", "delete table inet uplink");
    }
    await expect.poll(() => kernelState(fixture, "vm-b"), { timeout: 60_000 }).toEqual(before);
    const rehearse = (target: string, ...options: string[]) =>
      rehearsed(fixture.inside("neighbour1"), [fixture.publicAddress, "--hold", "2s"], () =>
        fixture.remap(target, "no", ...options),
      );
    expect(await rehearse("vm-b", "--channel", "direct")).toMatchObject({
      code: 0,
      kept: true,
      source: "vm-a",
      target: "vm-b",
    });
    expect(await rehearse("vm-a", "--no-follow")).toMatchObject({ code: 1, kept: false });
  });
});

describe("one remap keeps every connection (X1, X2)", () => {
  it("behind BIRD, and no remap goes to a host without a BGP session", async () => {
    await using fixture = await LabFixture.start("edge-bgp", { edge: "bgp", hosts: "real" });
    const routes = () => fixture.exec("router1", "ip", "route", "show", fixture.publicAddress);
    await expect.poll(routes, { timeout: 60_000 }).toContain("via 10.0.1.11 ");
    // udev tries this on every new device, and an ifb refuses it. FRR announces no address of a device without a carrier.
    await fixture.exec("vm-b", "sh", "-c", "ip link set baton-routed address 02:00:00:00:00:05 || true");
    await moveOnce(new LiveTraffic(fixture, { options: ["--channel", "vxlan"] }));
    expect(await fixture.exec("vm-b", "ip", "link", "show", "baton-routed")).toContain("LOWER_UP");
    expect(await routes()).toMatch(/^\S+ via 10\.0\.1\.12 [^\n]*\n?$/);
    await killService(fixture.lab, serviceOf(fixture.lab, "bird-vm-a"), AbortSignal.timeout(60_000));
    const { id } = await fixture.remap("vm-a", "no");
    await fixture.follow(id, ({ waitingFor }) => waitingFor.some(({ what }) => what.includes("BGP session")), 60_000);
    expect(await routes()).toContain("via 10.0.1.12 ");
  });

  it("behind OVN with port security", async () => {
    await using fixture = await LabFixture.start("edge-ovn", { edge: "ovn", hosts: "real", mtu: 1442 });
    expect((await moveOnce(new LiveTraffic(fixture))).channel).toMatchObject({ kind: "vxlan", provenMtu: 1392 });
  });
});
