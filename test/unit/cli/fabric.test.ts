import { describe, expect, it } from "vitest";
import { deviceTowards, findFabric } from "../../../services/cli/config/fabric.ts";
import { type HostFacts, withoutVirtual } from "../../../services/cli/config/host-facts.ts";
import { fabricOf, prefixOf } from "../../../services/cli/setup/command-parts.ts";
import { checkFabric } from "../../../services/cli/setup/fabric.ts";
import { formatPrefix } from "../../../src/core/flow/address.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

/** The address and the routes are on eth1. */
function host(own: string, defaultDevice: string, routes: string[] = [], pods: string[] = []): HostFacts {
  return {
    hostname: "a",
    addresses: [{ device: "eth1", address: ip(own.replace(/\/.*/, "")), network: prefixOf(own) }],
    defaultDevice,
    routes: routes.map((text) => ({ device: "eth1", destination: prefixOf(text) })),
    podNetworks: pods.map(prefixOf),
  };
}

const hetzner = host("10.0.0.2/32", "eth0", ["10.0.0.1/32", "10.0.0.0/16"]);
const racks = Array.from({ length: 100 }, (_, rack) => `10.1.${rack}.0/24`);
const gateways = ["203.0.113.0/24"];

describe("the fabric", () => {
  it.each([
    ["a single address and a route", hetzner, [], "10.0.0.0/16"],
    ["a VPC behind the default route", host("172.31.16.5/20", "eth1"), [], "172.16.0.0/12"],
    ["the same in IPv6", host("fd00:1:2:3::5/64", "eth1"), [], "fd00:1:2::/48"],
    ["a route to another subnet", host("10.1.0.5/24", "eth0", ["10.2.0.0/24"]), gateways, "10.1.0.0/24,10.2.0.0/24"],
    ["a hundred racks", host("10.1.0.5/24", "eth0", racks), [], "10.1.0.0/16"],
    [
      "pods",
      host("10.1.0.5/24", "eth1", [], ["10.244.1.0/24", "10.244.2.0/24"]),
      gateways,
      "10.1.0.0/24,10.244.0.0/16",
    ],
    ["gateways, whose clients may be private", host("10.1.0.5/24", "eth1", ["10.0.0.0/8"]), gateways, "10.1.0.0/24"],
    ["a route to the public addresses", host("10.1.0.5/24", "eth0", ["10.9.0.0/16"]), ["10.9.1.0/24"], "10.1.0.0/24"],
    ["only a public network", host("198.51.100.5/24", "eth1"), [], "198.51.100.0/24"],
  ])("is found on a host with %s", (_name, facts, outside, expected) => {
    expect(findFabric(facts, facts.addresses, outside.map(prefixOf)).map(formatPrefix).join()).toBe(expected);
  });

  it("is on the device towards the coordinator", () => {
    expect(["10.0.7.7", "10.8.0.1"].map((peer) => deviceTowards(hetzner, ip(peer)))).toEqual(["eth1", "eth0"]);
  });

  it("is read from --fabric without prefixes that others contain", () => {
    expect(fabricOf(" 10.0.1.5/24, 10.0.0.0/16,,FD00::/48")?.map(formatPrefix)).toEqual(["10.0.0.0/16", "fd00::/48"]);
  });

  it.each([
    ["", "is empty"],
    ["eth1", "eth1: expected a network prefix"],
    ["::/0", "would contain public addresses"],
    ["203.0.0.0/16", "would contain public addresses"],
    [racks.join(), "at most 64"],
  ])("refuses a wrong --fabric, case %#", (text, message) => {
    expect(() => checkFabric(fabricOf(text) ?? [], gateways.map(prefixOf))).toThrow(message);
  });
});

it.each([
  ["on the host's device", "192.0.2.9/32", "eth1", 1],
  ["on a device of its own in the host's network", "10.1.0.100/32", "vrrp.51", 1],
  ["that is the only one of its network", "10.2.0.5/24", "eth2", 2],
  ["that is the only one of its family", "fd00::5/64", "eth1", 2],
])("with keepalived's address %s (%s on %s), the host has %i of its own", (_name, text, device, count) => {
  const facts = host("10.1.0.5/24", "eth1");
  const virtual = host(text, "eth1").addresses.map((each) => ({ ...each, device }));
  const addresses = [...facts.addresses, ...virtual];
  const lasting = withoutVirtual(
    { ...facts, addresses },
    virtual.map(({ address }) => address),
  );
  expect(lasting.addresses).toEqual(addresses.slice(0, count));
});
