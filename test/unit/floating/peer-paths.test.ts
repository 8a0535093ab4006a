import { describe, expect, test } from "vitest";
import { floatingConfigSchema } from "../../../src/floating/config.ts";
import { pathToPeer } from "../../../src/floating/peer-paths.ts";
import type { ChannelSettings } from "../../../src/host/dataplane/floating/layout.ts";
import { tunnelDevice, tunnelLinkAddress } from "../../../src/host/dataplane/floating/tunnel.ts";
import type { NetworkDevice } from "../../../src/host/kernel/devices/device.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const floating = "10.0.1.100";

function device(index: number, name: string, prefixes: string[], linkAddress = "02:00:00:00:00:01"): NetworkDevice {
  const addresses = prefixes
    .map((prefix) => prefix.split("/"))
    .map(([address = "", length]) => ({
      address: ip(address),
      prefixLength: Number(length),
    }));
  return { index, name, linkAddress, mtu: 1500, kind: "", up: true, addresses };
}

const eth0 = device(2, "eth0", ["10.0.1.11/24", `${floating}/24`]);

function way(peer: string, settings: ChannelSettings = {}, devices = [eth0], source = "10.0.1.11", mtu?: number) {
  const addresses = [{ address: ip(floating), peers: [ip(peer)], ...settings }];
  const pathTo = () => (source === "" ? undefined : { source: ip(source), device: 2, mtu });
  const found = pathToPeer(ip(peer), addresses, { devices, pathTo });
  return found.ok ? found.value : found.error;
}

describe("the way to a peer", () => {
  test("is direct on a common segment, unless a tunnel is chosen", () => {
    expect(way("10.0.1.12")).toMatchObject({ device: "eth0", local: "10.0.1.11", returnPath: "direct" });
    expect(way("10.0.1.12", { channel: "gre" })).toMatchObject({ tunnel: { kind: "gre" }, mtu: 1472 });
  });

  test("is a VXLAN tunnel to another network, and through a device without link-layer addresses", () => {
    const vxlan = { tunnel: { kind: "vxlan", roomBytes: 1450 }, mtu: 1500, returnPath: "channel" };
    expect(way("10.0.2.12")).toMatchObject(vxlan);
    expect(way("10.0.1.12", {}, [device(2, "wg0", ["10.0.1.11/24"], "")])).toMatchObject(vxlan);
  });

  test("has less room if the route has a smaller MTU", () => {
    expect(way("10.0.2.12", {}, [eth0], "10.0.1.11", 1400)).toMatchObject({ tunnel: { roomBytes: 1350 } });
  });

  test("never starts at a floating address", () => {
    expect(way("10.0.2.12", {}, [eth0], floating)).toMatchObject({ local: "10.0.1.11" });
  });

  test("keeps the address of its tunnel when the route changes, unless another is named", () => {
    const tunnel = device(4, tunnelDevice({ local: ip("10.0.3.11"), address: ip("10.0.2.12") }), []);
    const devices = [eth0, device(3, "eth1", ["10.0.3.11/24"]), tunnel];
    expect(way("10.0.2.12", {}, devices)).toMatchObject({ local: "10.0.3.11", device: tunnel.name });
    expect(way("10.0.2.12", { local: ip("10.0.1.11") }, devices)).toMatchObject({ local: "10.0.1.11" });
  });

  test.each([
    [way("10.0.2.12", {}, [eth0], ""), "no route to the peer"],
    [way("10.0.2.12", { channel: "direct" }), "on no network segment"],
    [way("10.0.2.12", { local: ip("10.0.9.9") }), "no address of this host"],
    [way("10.0.2.12", {}, [device(2, "eth0", [`${floating}/24`])], floating), "can't float"],
  ])("is refused with its cause: %j", (found, cause) => {
    expect(found).toMatchObject({ found: expect.stringContaining(cause) });
  });
});

test("both ends of a tunnel compute the same name, and different link-layer addresses", () => {
  const [one, other] = [ip("10.0.1.11"), ip("10.0.2.12")];
  const ends = [
    { local: one, address: other },
    { local: other, address: one },
  ];
  expect(new Set(ends.map(tunnelDevice)).size).toBe(1);
  expect(new Set(ends.map(tunnelLinkAddress)).size).toBe(2);
});

test.each([
  [[{ channel: "gre" }, { channel: "vxlan" }], "the same channel"],
  [[{ channel: "wireguard" }], "a keyFile"],
  [[{ local: "2001:db8::1" }], "an IPv4 address as local"],
  [[{ local: "10.0.1.100" }], "not a floating one"],
])("the settings %j are refused", (settings, message) => {
  const entries = settings.map((each, index) => ({ address: `10.0.1.10${index}`, peers: ["10.0.2.12"], ...each }));
  const parsed = floatingConfigSchema.safeParse({ name: "lb1", stateDirectory: "/tmp", floating: entries });
  expect(parsed.error?.issues[0]?.message).toContain(message);
});
