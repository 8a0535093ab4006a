import { describe, expect, test } from "vitest";
import { HostClaims } from "../../../src/coordinator/state/host-claims.ts";
import { HostIndex } from "../../../src/coordinator/state/host-index.ts";
import { emptyStatus, type NodeHello, type NodeStatus } from "../../../src/core/node/status.ts";
import type { World } from "../../../src/core/remap/world.ts";
import { ip, prefix } from "../host/dataplane/gateway-states.ts";

const fabric = [prefix("10.77.0.0/24")];

function node(name: string, own: string, status: Partial<NodeStatus> = {}, claims = own) {
  const addresses = [{ address: ip(own), prefixLength: 24 }];
  const devices = [{ name: "eth0", linkAddress: "", mtu: 1500, addresses }];
  const hello = { name, devices, privateAddresses: [ip(claims)] } as unknown as NodeHello;
  return [name, { name, connected: true, hello, status: { ...emptyStatus, ...status }, faults: [] }] as const;
}

function claimsOf(world: World, prefixes: typeof fabric): HostClaims {
  const hosts = new HostIndex();
  for (const { name, hello } of world.agents.values()) hosts.set(name, hello);
  return new HostClaims(world, prefixes, hosts);
}

test("a host that connects with another address is no longer found by its former one", () => {
  const hosts = new HostIndex();
  for (const own of ["10.77.0.11", "10.77.0.12"]) hosts.set("vm-a", node("vm-a", own)[1].hello);
  expect([hosts.agentsAt(ip("10.77.0.11")), hosts.agentsAt(ip("10.77.0.12"))]).toEqual([[], ["vm-a"]]);
});

describe("a private address", () => {
  const agents = new Map([node("vm-a", "10.77.0.11"), node("vm-b", "10.77.0.12", {}, "10.77.0.11")]);
  const world: World = { agents, gateways: new Map() };

  test("can be used by the instance whose host has it", () => {
    expect(claimsOf(world, fabric).fault("vm-a", ip("10.77.0.11"))).toBeUndefined();
  });

  test("can't be used by an instance with a copied configuration (B7)", () => {
    const fault = claimsOf(world, fabric).fault("vm-b", ip("10.77.0.11"));
    expect(fault?.message).toContain("the host of vm-b does not have the address 10.77.0.11: correct privateAddresses");
    expect(claimsOf(world, fabric).troubles("vm-b")).toEqual([{ cause: "private-address", text: fault?.message }]);
  });

  test("can't be used while two hosts have it (B7)", () => {
    const both: World = { ...world, agents: new Map([node("vm-a", "10.77.0.11"), node("vm-c", "10.77.0.11")]) };
    expect(claimsOf(both, fabric).fault("vm-c", ip("10.77.0.11"))).toMatchObject({ code: "PRIVATE_IN_USE" });
  });

  test("can't be used outside of the fabric", () => {
    const fault = claimsOf(world, [prefix("10.78.0.0/24")]).fault("vm-a", ip("10.77.0.11"));
    expect(fault?.message).toContain("the fabric 10.78.0.0/24 does not contain 10.77.0.11 of vm-a");
  });
});

test("an instance whose default route does not lead to a gateway is named", () => {
  const agents = new Map([
    node("vm-a", "10.77.0.11", { defaultHops: [ip("10.77.0.254")] }),
    node("vm-b", "10.77.0.12", {
      defaultHops: [ip("10.77.0.1")],
      troubles: ["no connection to NATS"],
      troubleCauses: ["flows-unpublished"],
    }),
  ]);
  const world: World = { agents, gateways: new Map([node("gw1", "10.77.0.1")]) };
  expect(claimsOf(world, fabric).troubles("vm-a")).toEqual([
    {
      cause: "default-route",
      text: expect.stringContaining("its default route leads to 10.77.0.254, which is not an address of a gateway"),
    },
  ]);
  expect(claimsOf(world, fabric).troubles("vm-b")).toEqual([
    { cause: "flows-unpublished", text: "no connection to NATS" },
  ]);
});
