import { describe, expect, it } from "vitest";
import type { ChannelKind } from "../../../../src/core/api/policy.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { NodeHello } from "../../../../src/core/node/status.ts";
import { chooseChannel, freeLinks } from "../../../../src/core/remap/channel.ts";
import { gateways } from "../../../../src/core/remap/edges/gateways.ts";
import type { World } from "../../../../src/core/remap/world.ts";
import { ip, prefix } from "../../../support/fake-cluster.ts";

const fabric = [prefix("10.77.0.0/16")];

function hello(
  name: string,
  address: string,
  options: { mtu?: number; mac?: string; length?: number; channels?: ChannelKind[]; tunnelAddress?: IpAddress } = {},
): NodeHello {
  const { mtu = 1500, mac = "02:00:00:00:00:01", length = 24, channels = ["vxlan"] } = options;
  const devices = [
    { name: "eth0", linkAddress: mac, mtu, addresses: [{ address: ip(address), prefixLength: length }] },
  ];
  return {
    name,
    kind: "agent",
    boot: "",
    version: "",
    devices,
    privateAddresses: [ip(address)],
    channels,
    wireguardKey: `key of ${name}`,
    sshKey: `ssh key of ${name}`,
    ...(options.tunnelAddress && { tunnelAddress: options.tunnelAddress }),
    publicMtu: 0,
  };
}

function gateway(fabricMtu: number, publicMtu: number): NodeHello {
  return { ...hello("gw", "10.77.0.1", { mtu: fabricMtu }), kind: "gateway", publicMtu };
}

function clientMtu(...hellos: NodeHello[]): { clientMtu: number } {
  const facts = hellos.map((each, index) => [`gw${index}`, { hello: each }] as const);
  return { clientMtu: gateways.clientMtu({ agents: new Map(), gateways: new Map(facts) } as unknown as World, fabric) };
}

const owner = (options = {}) => ({ hello: hello("a", "10.77.0.11", options), private: ip("10.77.0.11") });
const near = (options = {}) => ({ hello: hello("b", "10.77.0.12", options), private: ip("10.77.0.12") });
const far = (options = {}) => ({ hello: hello("c", "10.77.9.13", options), private: ip("10.77.9.13") });

function refusal(choice: ReturnType<typeof chooseChannel>) {
  if (choice.ok) throw new Error(`not refused: ${choice.channel.kind}`);
  return choice.error;
}

describe("the channel", () => {
  it("is direct between neighbours, with the MTU of their devices", () => {
    const choice = chooseChannel("auto", owner(), near(), clientMtu(gateway(1500, 1500)));
    expect(choice).toMatchObject({ ok: true, channel: { kind: "direct", mtu: 1500, packetSize: 1500 } });
  });

  it("is vxlan between other instances if the fabric has room for its headers", () => {
    const choice = chooseChannel("auto", owner({ mtu: 9000 }), far({ mtu: 9000 }), clientMtu(gateway(9000, 1500)));
    expect(choice).toMatchObject({ ok: true, channel: { kind: "vxlan", mtu: 8950, packetSize: 1500 } });
  });

  it("is refused, with the sizes, if packets of existing connections would not fit", () => {
    const choice = chooseChannel("auto", owner(), far(), clientMtu(gateway(1500, 1500)));
    expect(refusal(choice)).toMatchObject({ code: "MTU_TOO_SMALL" });
    expect(refusal(choice).message).toMatch(/up to 1500 bytes.*carries 1450.*1550.*no larger MTU.*modprobe wireguard/);
    expect(refusal(chooseChannel("auto", owner(), near({ mtu: 1400 }), clientMtu(gateway(1500, 1500)))).code).toBe(
      "MTU_TOO_SMALL",
    );
  });

  it("has to carry only packets that fit through the owner's device and every gateway", () => {
    const sizes = [gateway(1500, 1500), gateway(1500, 1400), gateway(1440, 1500)];
    const choice = chooseChannel("vxlan", owner(), near(), clientMtu(...sizes));
    expect(choice).toMatchObject({ ok: true, channel: { mtu: 1450, packetSize: 1400 } });
    expect(chooseChannel("direct", owner({ mtu: 1300 }), near(), clientMtu(...sizes))).toMatchObject({
      channel: { packetSize: 1300 },
    });
  });

  it.each([
    [
      "direct between instances that are not neighbours",
      chooseChannel("direct", owner(), far(), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "not neighbours",
    ],
    [
      "direct if only one end has the other one in its subnet",
      chooseChannel("direct", owner({ length: 16 }), far(), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "not neighbours",
    ],
    [
      "direct without a link-layer address",
      chooseChannel("direct", owner(), near({ mac: "" }), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "no link-layer address",
    ],
    [
      "vxlan if a kernel does not support it",
      chooseChannel("vxlan", owner(), far({ channels: [] }), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "kernel of c does not support vxlan",
    ],
    [
      "any kind that a kernel does not support",
      chooseChannel("wireguard", owner(), near(), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "kernel of a does not support wireguard: run modprobe wireguard",
    ],
    [
      "an address that no interface has",
      chooseChannel("auto", { ...owner(), private: ip("10.77.0.99") }, near(), clientMtu()),
      "CHANNEL_UNAVAILABLE",
      "no interface",
    ],
  ])("refuses %s", (_what, choice, code, word) => {
    expect(refusal(choice).code).toBe(code);
    expect(refusal(choice).message).toContain(word);
  });
});

describe("the automatic choice between tunnels", () => {
  const all: ChannelKind[] = ["direct", "vxlan", "ipip", "gre", "wireguard"];
  const choose = (mtu: number, channels: ChannelKind[], more = {}) => {
    const options = { mtu, channels, ...more };
    const choice = chooseChannel("auto", owner(options), far(options), clientMtu(gateway(mtu, 1500)));
    if (!choice.ok) throw new Error(choice.error.message);
    return choice.channel;
  };

  it.each([
    [1550, all, "vxlan", "both kernels support vxlan"],
    [1528, all, "gre", "fit through gre, but not through vxlan"],
    [1520, all, "ipip", "fit through ipip, but not through vxlan"],
    [1500, all, "wireguard", "wireguard divides them"],
    [1550, ["direct", "gre"] as ChannelKind[], "gre", "both kernels support gre"],
  ])("on a fabric with an MTU of %i and kernels with %j takes %s, and says why", (mtu, channels, kind, reason) => {
    const channel = choose(mtu, channels);
    expect(channel.kind).toBe(kind);
    expect(channel.mtu).toBeGreaterThanOrEqual(1500);
    expect(channel.reason).toMatch(/not neighbours on one link; /);
    expect(channel.reason).toContain(reason);
  });

  it("joins instances that share no network by wireguard, with keys and addresses of both", () => {
    const channel = choose(1600, all, { tunnelAddress: ip("192.0.2.7") });
    expect(channel).toMatchObject({
      kind: "wireguard",
      reason: expect.stringContaining("share no network"),
      ownerKey: "key of a",
      targetKey: "key of c",
      ownerEndpoint: "192.0.2.7",
    });
  });
});

describe("a channel of kind ssh", () => {
  const [ofOwner, ofTarget] = [ip("192.0.2.7"), ip("192.0.2.8")];
  const choose = (wanted: ChannelKind | "auto", mtu: number, atOwner?: IpAddress, atTarget?: IpAddress) => {
    const options = (tunnelAddress?: IpAddress) => ({ mtu, channels: ["vxlan", "ssh"], tunnelAddress });
    const choice = chooseChannel(
      wanted,
      owner(options(atOwner)),
      far(options(atTarget)),
      clientMtu(gateway(mtu, 1500)),
    );
    if (!choice.ok) throw new Error(choice.error.message);
    return choice.channel;
  };

  it("joins the tunnel addresses of instances without wireguard, although vxlan would fit", () => {
    expect(choose("auto", 1600, ofOwner, ofTarget)).toMatchObject({
      kind: "ssh",
      ownerKey: "ssh key of a",
      targetKey: "ssh key of c",
      ownerEndpoint: ofOwner,
      targetEndpoint: ofTarget,
    });
  });

  describe.each([
    ["owner", ofOwner, undefined],
    ["target", undefined, ofTarget],
  ])("if only the %s has a tunnelAddress", (_who, atOwner, atTarget) => {
    it("is chosen only if packets fit through no other tunnel", () => {
      expect(choose("auto", 1600, atOwner, atTarget).kind).toBe("vxlan");
      expect(choose("auto", 1500, atOwner, atTarget)).toMatchObject({
        kind: "ssh",
        reason: expect.stringContaining("ssh divides them"),
      });
    });

    it.each(["auto", "ssh"] as const)("leads to the owner's private address with --channel %s", (wanted) => {
      const { kind, ownerEndpoint, targetEndpoint } = choose(wanted, 1500, atOwner, atTarget);
      expect([kind, ownerEndpoint, targetEndpoint]).toEqual(["ssh", undefined, atTarget]);
    });
  });
});

describe("link ids", () => {
  it("are neither in use nor recently used if there are others", () => {
    expect(freeLinks(2, new Set([1, 3]), [2])).toEqual([4, 5]);
  });

  it("are reused, the oldest first, if there are no others", () => {
    const used = new Set(Array.from({ length: 1020 }, (_, index) => index + 1));
    expect(freeLinks(3, used, [1023, 7, 1021])).toEqual([1022, 1023, 1021]);
    expect(freeLinks(5, used, [])).toEqual([1021, 1022, 1023]);
  });
});
