import { describe, expect, test } from "vitest";
import { floatingConfigSchema } from "../../../../src/floating/config.ts";
import { fastPathRules, fastTable } from "../../../../src/host/dataplane/floating/fast-path.ts";
import { allowRefusals, floatingGuard } from "../../../../src/host/dataplane/floating/guard.ts";
import { type FloatingLayout, floatingTable } from "../../../../src/host/dataplane/floating/layout.ts";
import { floatingRules } from "../../../../src/host/dataplane/floating/ruleset.ts";
import { planTunnel } from "../../../../src/host/dataplane/floating/tunnel.ts";
import { defaultMarks } from "../../../../src/host/dataplane/nft/mark.ts";
import { noObjects, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";
import type { IpvsService } from "../../../../src/host/dataplane/nft/virtual-services.ts";
import { layoutOfMany } from "../../../support/floating-layouts.ts";
import { ip } from "./agent-states.ts";

const peer = (address: string, local: string, index: number) => ({
  index,
  returnPath: "direct" as const,
  address: ip(address),
  device: "eth0",
  deviceIndex: 2,
  linkAddress: `02:00:00:00:00:${address.slice(-2)}`,
  local: ip(local),
  mtu: 1500,
});

const layout: FloatingLayout = {
  addresses: [
    { address: ip("10.0.1.100"), peers: [ip("10.0.1.12"), ip("10.0.1.13")] },
    { address: ip("10.0.1.101"), peers: [ip("10.0.1.12")] },
    { address: ip("2001:db8:1::100"), peers: [ip("2001:db8:1::12")] },
  ],
  peers: [
    peer("10.0.1.12", "10.0.1.11", 0),
    peer("10.0.1.13", "10.0.1.11", 1),
    peer("2001:db8:1::12", "2001:db8:1::11", 2),
  ],
  hasOwnerSets: false,
  marks: defaultMarks,
  udpIdleMs: 120_000,
  peerTimeoutMs: 15_000,
  isTracking: true,
  isFollowing: true,
  isTransparent: true,
  served: [ip("10.0.1.100")],
  sharedDevices: ["eth0"],
};

describe.each([4, 6] as const)("the rules for floating IPv%i addresses", (family) => {
  const render = (changed: FloatingLayout) =>
    renderUpdate(floatingTable(family), floatingRules(changed, family), noObjects) + allowRefusals(changed, family);

  test("equal their golden file", async () => {
    await expect(render(layout)).toMatchFileSnapshot(`./golden/floating.ipv${family}.nft`);
  });

  test("are as many for 200 addresses as for two, and at most as many if each keeps other ports (Z41)", () => {
    const count = (addresses: number, lists: number): number => {
      const many = layoutOfMany(family, addresses, (index) => 80 + (index % lists));
      return floatingRules(many, family).chains.flatMap(({ rules }) => rules).length;
    };
    expect(count(200, 1)).toBe(count(2, 1));
    expect(count(200, 200)).toBeLessThanOrEqual(count(2, 1));
  });

  const tunnelled: FloatingLayout = {
    ...layout,
    hasOwnerSets: true,
    countsBytes: true,
    peers: layout.peers.map(({ linkAddress: _, ...ends }) => ({
      ...ends,
      ...planTunnel("vxlan", ends, 1500),
      returnPath: "channel",
    })),
  };

  test("equal their golden file with tunnels and sets of owners", async () => {
    await expect(render(tunnelled)).toMatchFileSnapshot(`./golden/floating-tunnels.ipv${family}.nft`);
  });

  test("are those of the other addresses, and one more hook, if an address rests", () => {
    const [others, resting] = [layout.addresses, ip(family === 4 ? "10.0.1.102" : "2001:db8:1::102")];
    const entry = { address: resting, peers: [ip(family === 4 ? "10.0.1.12" : "2001:db8:1::12")] };
    const { chains } = floatingRules({ ...layout, addresses: [...others, entry], resting: [resting] }, family);
    const followed = floatingRules(layout, family).chains;
    expect(chains.slice(0, followed.length)).toEqual(followed);
    expect(chains.slice(followed.length).flatMap(({ hook, rules }) => (hook ? rules : []))).toHaveLength(1);
  });

  const [address, server] =
    family === 4 ? [ip("10.0.1.100"), ip("10.0.9.2")] : [ip("2001:db8:1::100"), ip("2001:db8:9::2")];
  const services: IpvsService[] = [
    { service: { protocol: "tcp", address, port: 80 }, servers: [{ address: server, port: 8080, translates: true }] },
    { service: { protocol: "udp", address, port: 443 }, servers: [{ address: server, port: 443, translates: true }] },
    { service: { mark: 1 }, servers: [{ address: server, port: 0, translates: true }] },
  ];
  const balancing = { ...layout, ipvs: { services, isTracked: true } };

  test("only gain rules with IPVS, which equal their golden file", async () => {
    const [without, all] = [render(layout).split("\n"), render(balancing).split("\n")];
    expect(without.filter((line) => !all.includes(line))).toEqual([]);
    const gained = all.filter((line) => !without.includes(line));
    await expect(`${gained.join("\n")}\n`).toMatchFileSnapshot(`./golden/floating-ipvs.ipv${family}.txt`);
  });

  test("don't turn on connection tracking", () => {
    for (const each of [layout, tunnelled, balancing])
      expect(render({ ...each, isTracking: false })).not.toMatch(/\bct\b|\bdnat\b|type nat/);
  });
});

test("the fast path and the guard of floating addresses equal their golden files", async () => {
  const fastPath = renderUpdate(fastTable, fastPathRules(layout, layout.peers), noObjects);
  await expect(fastPath).toMatchFileSnapshot("./golden/floating-fast-path.nft");
  const ipv4Only = { ...layout, addresses: layout.addresses.slice(0, 2) };
  await expect(floatingGuard(ipv4Only)).toMatchFileSnapshot("./golden/floating-guard.nft");
});

test.each([
  [
    [
      ["10.0.1.100", "10.0.1.12"],
      ["10.0.1.100", "10.0.1.13"],
    ],
    "each address only once",
  ],
  [
    [
      ["10.0.1.100", "10.0.1.101"],
      ["10.0.1.101", "10.0.1.12"],
    ],
    "not a floating one",
  ],
  [[["2001:db8::100", "fe80::1"]], "neither link-local"],
])("the floating addresses %j are refused", (entries, message) => {
  const floating = entries.map(([address, ...peers]) => ({ address, peers }));
  const parsed = floatingConfigSchema.safeParse({ name: "lb1", stateDirectory: "/tmp", floating });
  expect(parsed.error?.issues[0]?.message).toContain(message);
});
