import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import type { z } from "zod";
import { clusterFiles } from "../../../../services/containers/cluster-files.ts";
import { trackerConfigSchema } from "../../../../services/tracker/config.ts";
import { agentConfigSchema } from "../../../../src/agent/config.ts";
import { coordinatorConfigSchema } from "../../../../src/coordinator/config.ts";
import { gatewayConfigSchema } from "../../../../src/gateway/config.ts";
import { parseConfig } from "../../../../src/runtime/config.ts";
import { checkedSpec, networksWithin, planCluster } from "../../../../src/sdk/testing/plan.ts";
import { repositoryRoot } from "../../../check/files.ts";

const small = { natsServers: 1, trackers: 1, coordinators: 1, instances: ["vm-a"], addresses: [] };
const largest = {
  ...{ natsServers: 5, trackers: 16, coordinators: 5 },
  instances: Array.from({ length: 16 }, (_, index) => `vm-${index}`),
  addresses: Array.from({ length: 7 }, (_, index) => ({ address: `192.0.2.${index + 1}`, instance: "vm-0" })),
};
const networks = { fabric: "172.20.0.0/16", outside: "172.21.0.0/24" };
const at = (address: string, instance = "vm-a") => ({ address, instance });

describe("the plan of a cluster in containers", () => {
  it.each([
    [{ trackers: 0 }, "trackers: "],
    [{ natsServers: 2 }, "natsServers: "],
    [{ instances: ["VM"] }, "instances.0: 1 to 63 characters"],
    [{ instances: ["vm-a", "vm-a"] }, "vm-a is listed twice"],
    [{ instances: ["tracker-1"] }, "tracker-1 is reserved"],
    [{ addresses: [at("2001:db8::1")] }, "addresses.0.address: "],
    [{ addresses: [at("203.0.113.10", "vm-b")] }, "vm-b, which is no instance"],
    [{ addresses: [at("203.0.113.10"), at("203.0.113.10")] }, "203.0.113.10 is listed twice"],
    [{ addresses: [at("198.51.100.2")] }, "is the address of the client"],
  ])("refuses %j", (change, message) => {
    expect(() => checkedSpec({ ...small, ...change })).toThrow(message);
  });

  it("refuses a network that is too small", () => {
    expect(() => planCluster(checkedSpec(small), { ...networks, fabric: "10.0.0.0/25" })).toThrow("256 addresses");
  });

  it("takes both networks from one prefix of Docker if they fit", () => {
    expect(networksWithin("192.168.16.0/20")).toEqual(["192.168.16.0/24", "192.168.17.0/24"]);
    expect(networksWithin("10.9.8.0/24")).toEqual(["10.9.8.0/24"]);
  });

  it("gives no address to two machines of the largest cluster", () => {
    const { machines } = planCluster(checkedSpec(largest), networks);
    const addresses = machines.flatMap(({ address, furtherAddresses }) => [address, ...furtherAddresses]);
    expect(new Set(addresses).size).toBe(5 + 16 + 5 + 1 + 16 * 8);
  });

  it("leads to configurations that the services accept, and only coordinators get the authority's key", async () => {
    const schemas: Readonly<Record<string, z.ZodType>> = {
      agent: agentConfigSchema,
      coordinator: coordinatorConfigSchema,
      gateway: gatewayConfigSchema,
      tracker: trackerConfigSchema,
    };
    const env = { BATON_PUBLIC_DEVICE: "eth0", BATON_FABRIC_DEVICE: "eth1" };
    const plan = planCluster(checkedSpec(largest), networks);
    const volumes = await clusterFiles(plan, Date.now());
    for (const { name, service } of plan.machines) {
      const files = volumes.find(({ volume }) => volume === name)?.files ?? {};
      expect("authority.json" in files, name).toBe(service === "coordinator");
      const [schema, text = ""] = [schemas[service], files["config.yaml"]];
      if (schema !== undefined)
        expect(parseConfig<unknown>(schema, { file: name, text, env }), name).toMatchObject({ ok: true });
    }
  });

  it("has the addresses that compose.yaml gives its containers", () => {
    const { services } = parse(readFileSync(join(repositoryRoot, "compose.yaml"), "utf8"), { merge: true });
    const [fabric, outside, spec] = services.setup.command;
    for (const { name, service, address } of planCluster(checkedSpec(parse(spec)), { fabric, outside }).machines)
      expect(services[service === "gateway" ? "gateway-host" : name].networks.fabric.ipv4_address, name).toBe(address);
  });
});
