import { describe, expect, it } from "vitest";
import type { z } from "zod";
import { type Draft, type DraftedService, draftConfig } from "../../../services/cli/config/draft.ts";
import { defaultDeviceOf, type HostFacts } from "../../../services/cli/config/host-facts.ts";
import { trackerConfigSchema } from "../../../services/tracker/config.ts";
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { type Prefix, parsePrefix } from "../../../src/core/flow/address.ts";
import { gatewayConfigSchema } from "../../../src/gateway/config.ts";
import { parseConfig } from "../../../src/runtime/config.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

const prefix = (text: string): Prefix => {
  const parsed = parsePrefix(text);
  if (parsed === undefined) throw new Error(`${text} is not a prefix`);
  return parsed;
};
const at = (device: string, address: string, network: string) => ({
  device,
  address: ip(address),
  network: prefix(network),
});

const instance: HostFacts = {
  hostname: "VM_A.example.com",
  addresses: [at("eth0", "10.77.0.11", "10.77.0.0/24"), at("eth0", "10.77.0.111", "10.77.0.0/24")],
  defaultDevice: "eth0",
};
const gateway: HostFacts = {
  hostname: "gw1",
  addresses: [at("eth0", "198.51.100.7", "198.51.100.0/24"), at("eth1", "10.77.0.2", "10.77.0.0/24")],
  defaultDevice: "eth0",
};
const publicPrefixes = [prefix("203.0.113.0/24")];

const schemas: Readonly<Record<Exclude<DraftedService, "nats">, z.ZodType>> = {
  agent: agentConfigSchema,
  coordinator: coordinatorConfigSchema,
  gateway: gatewayConfigSchema,
  tracker: trackerConfigSchema,
};

function settingsOf(service: keyof typeof schemas, draft: Draft): unknown {
  if (!draft.ok) throw new Error(draft.message);
  const loaded = parseConfig<unknown>(schemas[service], { file: service, text: draft.text, env: {} });
  expect(loaded).toMatchObject({ ok: true });
  return loaded.ok ? loaded.value : undefined;
}

describe("a drafted configuration", () => {
  it("has IPv6 addresses in brackets, and the networks of both families as fabric", () => {
    const ipv6 = at("eth0", "fd77::41", "fd77::/64");
    const only = { ...instance, addresses: [ipv6] };
    expect(settingsOf("tracker", draftConfig("tracker", only, {}))).toMatchObject({
      listen: ["[fd77::41]:7410"],
      nats: { servers: ["[fd77::41]:4222"] },
    });
    const both = { ...instance, addresses: [...instance.addresses, ipv6] };
    expect(settingsOf("coordinator", draftConfig("coordinator", both, { publicPrefixes }))).toMatchObject({
      fabric: [prefix("10.77.0.0/24"), ipv6.network],
    });
  });

  it("of an agent has all addresses of the fabric's device, and a valid name", () => {
    expect(settingsOf("agent", draftConfig("agent", instance, { control: ["10.77.0.41"] }))).toMatchObject({
      name: "vm-a",
      privateAddresses: ["10.77.0.11", "10.77.0.111"],
      coordinators: ["10.77.0.41:7400"],
      trackers: ["10.77.0.41:7410"],
      nats: { servers: ["10.77.0.41:4222"] },
    });
  });

  it("of a gateway tells the clients' device from the instances'", () => {
    const draft = draftConfig("gateway", gateway, { control: ["10.77.0.41"], publicPrefixes });
    expect(settingsOf("gateway", draft)).toMatchObject({ publicDevice: "eth0", fabricDevice: "eth1" });
  });

  it("of a coordinator and a tracker on one host use different names and ports, and find each other", () => {
    const coordinator = settingsOf("coordinator", draftConfig("coordinator", instance, { publicPrefixes }));
    const tracker = settingsOf("tracker", draftConfig("tracker", instance, {}));
    const seeds = ["10.77.0.11:7420", "10.77.0.11:7421"];
    expect(coordinator).toMatchObject({
      name: "vm-a-coordinator",
      fabric: [prefix("10.77.0.0/24")],
      trackers: ["10.77.0.11:7410"],
      gossip: { listen: { host: "10.77.0.11", port: 7420 }, seeds },
    });
    expect(tracker).toMatchObject({ name: "vm-a-tracker", gossip: { listen: { port: 7421 }, seeds } });
  });

  it("names what a host lacks, and the next step", () => {
    expect(draftConfig("gateway", instance, {})).toMatchObject({
      ok: false,
      message: expect.stringContaining("found the default route on eth0, and addresses on eth0"),
    });
    expect(draftConfig("coordinator", instance, {})).toMatchObject({
      ok: false,
      next: expect.stringContaining("--public"),
    });
    expect(draftConfig("agent", { ...instance, addresses: [] }, {})).toMatchObject({ ok: false });
  });
});

it("the default route with the lowest metric counts", () => {
  const row = (device: string, destination: string, metric: number, mask: string): string =>
    [device, destination, "010200C0", "0003", 0, 0, metric, mask, 0, 0, 0].join("\t");
  const table = [
    "Iface\tDestination",
    row("wlan0", "00000000", 600, "00000000"),
    row("eth0", "00000000", 100, "00000000"),
  ];
  expect(defaultDeviceOf([...table, row("eth1", "004D0A0A", 0, "00FFFFFF")].join("\n"))).toBe("eth0");
  expect(defaultDeviceOf("Iface\tDestination\n")).toBeUndefined();
});
