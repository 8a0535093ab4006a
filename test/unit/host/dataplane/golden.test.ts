/** Golden files of the rules for the options of a remap, and for IPv6. `vitest run --update` writes them. */
import { describe, expect, test } from "vitest";
import type { Port } from "../../../../src/core/flow/port.ts";
import { fastPathTable } from "../../../../src/host/dataplane/agent/fast-path.ts";
import { gatewayTable, renderTable } from "../../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { agentGuard, gatewayGuard } from "../../../../src/host/dataplane/nft/guard-table.ts";
import { noObjects, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";
import { agentRuleset, scopeOf } from "../../../support/agent-rules.ts";
import { host, ip, states } from "./agent-states.ts";
import { before, devices, prefix } from "./gateway-states.ts";
import { bothFamilies, bothFamiliesHost, ipv6Host, ipv6States, withIpv6Addresses } from "./ipv6-states.ts";
import { multiplied } from "./many-addresses.ts";
import { optionStates } from "./option-states.ts";

const golden = (text: string | undefined, name: string) => expect(text).toMatchFileSnapshot(`./golden/${name}.nft`);

const dualGateway = {
  ...before,
  fabric: [...before.fabric, prefix("fd77::/64")],
  publicPrefixes: [...before.publicPrefixes, prefix("2001:db8:f::/64")],
  mappings: [...before.mappings, { address: ip("2001:db8:f::10"), private: ip("fd77::11"), generation: 1n }],
};

describe("the agent's ruleset equals its golden file", () => {
  test.each(Object.entries(optionStates))("for %s", async (name, state) => {
    await golden(agentRuleset(state, host), name);
  });

  const { steady, targetArmedByVxlan, sourceArmed, sourceSwitchedByVxlan, sourceAnswering } = states;
  const { relaySwitching, targetBehindRelay, targetOfPorts, sourceOfPorts, targetWithAffinity } = optionStates;
  const inIpv6 = {
    ...{ steady, targetArmedByVxlan, sourceArmed, sourceSwitchedByVxlan, sourceAnswering },
    ...{ relaySwitching, targetBehindRelay, targetOfPorts, sourceOfPorts, targetWithAffinity },
  };
  /** A second address on the device adds rules that choose the source address of answers. */
  const busyHost = {
    ...ipv6Host,
    guardedIpv6: ["eth0"],
    controlPeers: [ip("fd00::21")],
    hostedPorts: [{ protocol: "tcp", address: undefined, port: 7400 } as const],
  };
  test.each(Object.entries(inIpv6))("for %s in IPv6", async (name, state) => {
    await golden(agentRuleset(withIpv6Addresses(state), busyHost), `${name}.ipv6`);
  });

  test.each(["targetArmedByVxlan", "sourceSwitched"] as const)("for %s with two addresses on a LAN", async (name) => {
    const onLan = multiplied(states[name], 2, true);
    await golden(agentRuleset(onLan.state, onLan.host), `${name}.lan`);
  });

  test("for a target in both families", async () => {
    const text = agentRuleset(bothFamilies("targetDraining"), bothFamiliesHost);
    await golden(text, "targetDraining.dual-stack");
  });
});

describe("the other tables equal their golden files", () => {
  test("the fast path in IPv6", async () => {
    const egressRoute = { device: "eth0", gateways: [ip("fd77::1"), ip("fd77::2")], exceptions: [prefix("fd00::/64")] };
    const scope = scopeOf(ipv6States.targetDraining, ipv6Host);
    const content = fastPathTable(scope, { use: "on", egressRoutes: new Map([[6, egressRoute]]) });
    await golden(content && renderUpdate("netdev baton", content, noObjects), "targetDraining.ipv6.fast-path");
  });

  test("the guards in both families", async () => {
    await golden(agentGuard(bothFamilies("targetDraining"), host.marks), "targetDraining.guard");
    await golden(gatewayGuard({ ...dualGateway, publicDevice: "eth0" }), "gatewayDualStack.guard");
  });

  test("a gateway with port mappings in both families", async () => {
    const ports = ["tcp/443", "udp/443"] as Port[];
    const accepts = [
      { address: ip("203.0.113.10"), private: ip("10.77.0.112"), retiring: false, ports },
      { address: ip("2001:db8:f::10"), private: ip("fd77::12"), retiring: false, ports },
      { address: ip("2001:db8:f::10"), private: ip("fd77::13"), retiring: true },
    ];
    await golden(renderTable(gatewayTable(devices, { ...dualGateway, accepts }, new Set())), "gatewayWithPorts");
  });
});
