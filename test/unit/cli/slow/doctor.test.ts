import { describe, expect, test } from "vitest";
import { checkNodes } from "../../../../services/cli/doctor/cluster.ts";
import { judgeAgent, judgeCoordinator, judgeGateway, readNetwork } from "../../../../services/cli/doctor/network.ts";
import type { AgentConfig } from "../../../../src/agent/config.ts";
import { InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { unaryHandler } from "../../../../src/cluster/rpc/server/handler.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import type { CoordinatorConfig } from "../../../../src/coordinator/config.ts";
import type { Result } from "../../../../src/core/api/result.ts";
import { parsePrefix } from "../../../../src/core/flow/address.ts";
import type { GatewayConfig } from "../../../../src/gateway/config.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

/** As `ip -json` prints them. */
const addresses = [
  { ifname: "lo", addr_info: [{ family: "inet", local: "127.0.0.1", prefixlen: 8 }] },
  { ifname: "eth0", addr_info: [{ family: "inet", local: "203.0.113.2", prefixlen: 24 }] },
  { ifname: "eth1", addr_info: [{ family: "inet", local: "10.77.0.11", prefixlen: 24 }] },
];
const route = [{ dst: "default", gateway: "203.0.113.1", dev: "eth0" }];
const host = readNetwork(addresses, route, () => true);
const prefix = (text: string) => parsePrefix(text) ?? expect.unreachable(text);

describe("the network of an instance", () => {
  const agent = (...own: string[]) => ({ privateAddresses: own.map(ip) }) as unknown as AgentConfig;

  test("has the agent's private addresses and a default route", () => {
    expect(judgeAgent(agent("10.77.0.11"), host)).toMatchObject([{ state: "ok" }, { state: "ok" }]);
  });

  test("lacks an address of a copied configuration, or a default route: both are named with their remedy", () => {
    const [missing, none] = judgeAgent(
      agent("10.77.0.11", "10.77.0.12"),
      readNetwork(addresses, [], () => true),
      [{ address: ip("203.0.113.10") }],
    );
    expect(missing).toMatchObject({ state: "failed", found: "no interface of this host has 10.77.0.12" });
    expect(missing?.next).toContain("ip address add 10.77.0.12/24");
    expect(none).toMatchObject({ state: "failed", next: expect.stringContaining("ip route add default via") });
  });

  test("needs no default route while it is new, or has only addresses of its LAN", () => {
    const onLan = { address: ip("10.77.0.100"), onHost: { hostAddress: ip("10.77.0.11") } };
    const network = readNetwork(addresses, [], () => true);
    for (const served of [undefined, [], [onLan]])
      expect(judgeAgent(agent("10.77.0.11"), network, served)).toMatchObject([{ state: "ok" }, { state: "limited" }]);
  });
});

describe("the network of a gateway", () => {
  const gateway = (publicDevice: string, fabricDevice: string) =>
    ({ publicDevice, fabricDevice, publicPrefixes: [prefix("203.0.113.0/24")] }) as unknown as GatewayConfig;

  test("fits its configuration", () => {
    expect(judgeGateway(gateway("eth0", "eth1"), host)).toMatchObject([{ state: "ok" }, { state: "ok" }]);
  });

  test("shows that its devices are swapped, or that one does not exist", () => {
    const [swapped] = judgeGateway(gateway("eth1", "eth0"), host);
    expect(swapped).toMatchObject({ state: "failed", next: expect.stringContaining("set publicDevice: eth0") });
    expect(judgeGateway(gateway("wan9", "eth1"), host)).toMatchObject([{ state: "failed" }]);
  });

  test("shows that another program has disabled forwarding", () => {
    const [, forwarding] = judgeGateway(
      gateway("eth0", "eth1"),
      readNetwork(addresses, route, () => false),
    );
    expect(forwarding?.next).toContain("sysctl -w net.ipv4.conf.eth0.forwarding=1");
  });
});

test("a coordinator's fabric that does not contain its host is named", () => {
  const coordinator = (fabric: string) => ({ fabric: [prefix(fabric)] }) as unknown as CoordinatorConfig;
  expect(judgeCoordinator(coordinator("10.77.0.0/24"), host)).toMatchObject([{ state: "ok" }]);
  expect(judgeCoordinator(coordinator("10.78.0.0/24"), host)).toMatchObject([
    { state: "failed", found: "10.78.0.0/24 contains no address of this host (203.0.113.2, 10.77.0.11)" },
  ]);
});

describe("the nodes of a cluster", () => {
  /** The coordinator lists no instances, and gives this answer about gateways. */
  async function checked(gateways: Result<unknown>) {
    const { signal } = new AbortController();
    const answer = (reply: Result<unknown>) =>
      unaryHandler(
        async () => reply,
        (bug) => expect.unreachable(String(bug)),
      );
    const listInstances = answer({ ok: true, value: { instances: [], nextPageToken: "" } });
    using directory = socketDirectory();
    const endpoints = [directory.endpoint("c.sock")];
    const inventory = { listInstances, listGateways: answer(gateways) };
    await using _server = await serveGrpc({ endpoints, signal, services: [[InventoryServiceService, inventory]] });
    return await checkNodes(endpoints, signal);
  }

  test("get no line if none of them has trouble", async () => {
    expect(await checked({ ok: true, value: { gateways: [] } })).toEqual([]);
  });

  test("are unknown, not healthy, while a new leader waits for one of them", async () => {
    const error = { code: "NOT_LEADER", message: "gw1 has not connected yet: retry" } as const;
    expect(await checked({ ok: false, error })).toMatchObject([
      { name: "nodes", state: "unknown", next: expect.stringContaining("run baton doctor again") },
    ]);
  });
});
