/** Devices and addresses change during remaps of both families. Each test continues the one before. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { pauseService, resumeService } from "../../../services/lab/services.ts";
import { inSoak } from "../../support/variants.ts";
import { soon } from "../dual-lab.ts";
import { addressesOf, LabFixture } from "../lab-fixture.ts";
import {
  bridgeFiltering,
  endDrains,
  intoBridge,
  newLinkAddress,
  remapBoth,
  runAt,
  Streams,
  singleSegments,
} from "../link-changes.ts";
import { expectWhole } from "../live-remap.ts";

let fixture: LabFixture;
const at = (host: string, script: string) => runAt(fixture, host, script);
const completed = ({ id }: RemapJson) => fixture.follow(id, ({ phase }) => phase === "completed");
const troubles = async () => JSON.stringify((await fixture.baton("instances")).json);

beforeAll(async () => {
  fixture = await LabFixture.start("links", { family: "dual" }, { BATON_LEASE_MS: "20000" });
  for (const host of ["client1", "vm-a"]) await at(host, singleSegments);
});

afterAll(() => fixture?.[Symbol.asyncDispose]());

describe("a direct channel", () => {
  let old: Streams;
  let remaps: RemapJson[];

  beforeAll(async () => {
    old = await Streams.open(fixture.client(), "old", "vm-a");
    remaps = await remapBoth(fixture, "vm-b");
  });

  it("follows new link-layer addresses of both ends without a coordinator (D38)", async () => {
    const coordinator = serviceOf(fixture.lab, "coordinator1");
    await pauseService(fixture.lab, coordinator, AbortSignal.timeout(soon.timeout));
    onTestFinished(() => resumeService(fixture.lab, coordinator));
    await at("vm-a", newLinkAddress("eth0", "02:ba:00:00:99:01"));
    await at("vm-b", newLinkAddress("eth0", "02:ba:00:00:99:02"));
    await old.expectProgress();
  });

  it("follows addresses onto bridges, whether these pass packets to the firewall or not (D38)", async () => {
    for (const host of ["vm-a", "vm-b"]) await at(host, `${bridgeFiltering(0)}\n${intoBridge("eth0", "br0")}`);
    await old.expectProgress();
    for (const host of ["vm-a", "vm-b"]) await at(host, bridgeFiltering(1));
    const isOff = process.env["BATON_FAST_PATH"] === "false";
    const obstacle = expect.stringContaining(isOff ? "fastPath is false" : "br_netfilter");
    for (const { id } of remaps)
      await expect
        .poll(async () => (await fixture.show(id)).channel, soon)
        .toMatchObject({ fastPathObstacle: obstacle });
    await old.expectProgress();
  });

  it("follows an MTU that falls at the target alone (D38)", async () => {
    await at("gw1", "for to in 10.77.0.112 fd77::112; do ip route add $to dev eth1 mtu 1400; done");
    await at("vm-b", "ip link set eth0 mtu 1400; ip link set br0 mtu 1400");
    onTestFinished(async () => {
      await at("vm-b", "ip link set eth0 mtu 1500; ip link set br0 mtu 1500");
      await at("gw1", "for to in 10.77.0.112 fd77::112; do ip route del $to; done");
    });
    await old.expectProgress();
  });

  it("has kept all connections, and is proven anew between the changed devices (O5)", async () => {
    await old.close();
    await endDrains(fixture, remaps);
    await expect
      .poll(async () => (await fixture.baton("remap", fixture.publicAddress, "--to=vm-a", "--dry-run")).code, soon)
      .toBe(0);
    const client = fixture.client();
    const fresh = await Streams.open(client, "fresh", "vm-b");
    remaps = await remapBoth(fixture, "vm-a");
    expect(remaps.map(({ channel }) => channel?.kind)).toEqual(["direct", "direct"]);
    await fresh.expectProgress();
    await fresh.close();
    await endDrains(fixture, remaps);
  });
});

describe.each([
  { lost: "ipv6", other: "ipv4", source: "vm-a", target: "vm-b", prefix: "/64 nodad" },
  ...inSoak({ lost: "ipv4", other: "ipv6", source: "vm-b", target: "vm-a", prefix: "/24" }),
] as const)("a host that loses its $lost address", ({ lost, other, source, target, prefix }) => {
  const [address, own] = [addressesOf[lost].publicAddress, addressesOf[lost].privateOf[source]];
  const move = (moved: string, to: string, ...options: string[]) =>
    fixture.baton("remap", moved, "--to", to, "--yes", "--linger=200ms", "--udp-idle=1s", ...options);

  it("keeps the fault with that address, and heals when it is back (D39)", async () => {
    const client = fixture.client();
    for (const family of [lost, other])
      await client.open({ group: family, kind: "echo", to: addressesOf[family].publicAddress, count: 3 });
    const open = (await move(address, target, "--wait=draining")).json.at(-1) as RemapJson;
    await at(source, `ip address del ${own}${prefix} dev br0`);
    await expect.poll(troubles, soon).toContain(`${address}: no interface of this host has the address ${own}`);
    expect((await fixture.show(open.id)).error).toMatchObject({ code: "UNKNOWN_PRIVATE" });
    expect(JSON.stringify((await move(address, source, "--dry-run")).json)).toContain("UNKNOWN_PRIVATE");

    const moved = (await move(addressesOf[other].publicAddress, target, "--wait=draining")).json.at(-1) as RemapJson;
    for (const kind of await client.close(other)) expectWhole(kind, "closed", source);
    expect((await completed(moved)).error).toBeUndefined();

    await at(source, `ip address add ${own}${prefix} dev br0`);
    for (const kind of await client.ping(lost)) expectWhole(kind, "open", source);
    for (const kind of await client.close(lost)) expectWhole(kind, "closed", source);
    await completed(open);
    await expect.poll(troubles, soon).not.toContain("troubles");
  });
});
