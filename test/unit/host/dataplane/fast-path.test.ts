import { describe, expect, test } from "vitest";
import { parsePrefix } from "../../../../src/core/flow/address.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import {
  type EgressRoute,
  type FastPathHost,
  fastPathObstacles,
  fastPathTable,
  type NoEgressRoute,
} from "../../../../src/host/dataplane/agent/fast-path.ts";
import { noObjects, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";
import { scopeOf } from "../../../support/agent-rules.ts";
import { host, ip, states, targetLink } from "./agent-states.ts";

const routes = (...texts: string[]) => texts.flatMap((text) => parsePrefix(text) ?? []);
const egressRoute = { device: "eth0", gateways: [ip("10.77.0.1")], exceptions: routes("10.77.0.0/24") };
const by = (way: EgressRoute | NoEgressRoute): FastPathHost => ({ use: "on", egressRoutes: new Map([[4, way]]) });
const usual = by(egressRoute);

function render(state: AgentState, fastPath: FastPathHost): string | undefined {
  const content = fastPathTable(scopeOf(state, host), fastPath);
  return content && renderUpdate("netdev baton", content, noObjects);
}

describe("the fast path", () => {
  test("equals its golden file", async () => {
    await expect(render(states.targetDraining, usual)).toMatchFileSnapshot("./golden/targetDraining.fast-path.nft");
  });

  test("keeps each connection at one of several gateways, and leaves destinations with own routes to the host", () => {
    const gateways = [ip("10.77.0.1"), ip("10.77.0.2")];
    const exceptions = routes("10.0.0.0/8", "192.0.2.0/24", "10.77.0.0/24");
    const text = render(states.targetDraining, by({ device: "eth0", gateways, exceptions }));
    expect(text).toContain("ip daddr != { 10.0.0.0/8, 192.0.2.0/24 }");
    expect(text).toContain("jhash ip daddr . tcp dport mod 2 seed 0x1 map { 0 : 10.77.0.1, 1 : 10.77.0.2 }");
  });

  test("leaves packets for ports that stay to the holder, before it looks for their flows", () => {
    const moving = { kind: "except", ports: ["udp/53"] };
    const addresses = states.targetDraining.addresses.map((address) => ({ ...address, moving }));
    const text = render({ ...states.targetDraining, addresses } as AgentState, usual) ?? "";
    expect(text.split("@follow_p")[0]).toMatch(/ip daddr 10.77.0.12 .* th dport \{ udp . 53 \} accept/);
  });

  test.each<[string, AgentState, Partial<FastPathHost>, string]>([
    ["its configuration", states.targetDraining, { use: "off" }, "fastPath is false"],
    ["its kernel", states.targetDraining, { use: "unsupported" }, "nft_fwd_netdev"],
    ["a tunnel", states.targetArmedByVxlan, {}, "vxlan"],
    ["no default route", states.targetDraining, by("no gateway"), "no default route"],
    ["rules of the host", states.targetDraining, by("own rules"), "routing rules of its own"],
    ["a way out by another device", states.targetDraining, by({ ...egressRoute, device: "eth1" }), "uses eth1"],
  ])("is not used because of %s, and the reason is known", (_what, state, change, reason) => {
    const fastPath = { ...usual, ...change };
    expect(fastPathObstacles(scopeOf(state, host), fastPath).get(5)).toContain(reason);
    expect(render(state, fastPath) ?? "").not.toContain("fwd");
  });

  test("needs no way out if the owner replies to the gateways itself", () => {
    const state = { ...states.targetDraining, links: [{ ...targetLink, returnPath: "direct" as const }] };
    const text = render(state, by("no gateway"));
    expect(text?.match(/\S+ fwd ip to \S+ \S+/g)).toEqual(
      Array(2).fill(`${targetLink.peerPrivate} fwd ip to ip daddr`),
    );
  });

  test("leaves datagrams for ports that move at once to the target", () => {
    const toOwner = (flows: "follow" | "move", exceptPorts: number[]) => {
      const links = [{ ...targetLink, udp: { flows, exceptPorts, idleMs: 1_000 } }];
      return render({ ...states.targetDraining, links }, usual)?.match(/.*@udp_p\d+ ip daddr @followed.*/)?.[0];
    };
    expect(toOwner("follow", [53])).toContain("udp dport != 53 ");
    expect(toOwner("move", [])).toBeUndefined();
  });
});
