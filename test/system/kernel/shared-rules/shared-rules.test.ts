/** What the addresses of a host share in the kernel, and what stays their own. */
import { describe, expect, it } from "vitest";
import { forms, ownOf, type Phase, servedOf, sourcePhases, targetPhases } from "../../../support/drain-states.ts";
import { ip } from "../../../unit/host/dataplane/agent-states.ts";
import type { Namespace } from "../namespace.ts";
import { flow, Site } from "./site.ts";

const many = 200;
const links = Array.from({ length: many }, (_, index) => index + 1);
const all = (phase: Phase, count = many): Phase[] => Array.from({ length: count }, () => phase);

function objectsIn(host: Namespace): Record<string, number> {
  const count = (command: string, pattern: RegExp): number =>
    Number(host.exec("sh", "-c", `${command} | grep -cE '${pattern.source}' || true`));
  return {
    chains: count("nft list chains", /^\schain /),
    sets: count("nft --terse list sets", /^\sset /),
    maps: count("nft --terse list maps", /^\smap /),
    routingRules: count("ip rule", /lookup/),
    routingTables: count("ip route show table all | grep -o 'table [0-9]*' | sort -u", /table/),
  };
}

describe.each(forms)("addresses %s", (form) => {
  it.each([
    ["target", ["resting", ...targetPhases.slice(0, -1)], "request"],
    ["source", ["resting", ...sourcePhases], "reply"],
  ] as const)("need as many chains, sets and routing rules at a %s, be they 2 or 200 (D46)", async (_, phases, way) => {
    const counted = async (count: number) => {
      await using site = await Site.start(form, count);
      const objects: Record<string, Record<string, number>> = {};
      for (const phase of phases) {
        await site.apply(...all(phase, count));
        objects[phase] = objectsIn(site.host);
      }
      expect(await site.passing(way, links.slice(0, count))).toEqual(links.slice(0, count));
      expect(await site.agent.call("damage")).toEqual({ rules: "complete", routing: [] });
      return objects;
    };
    const few = await counted(2);
    expect(Object.values(few[phases.at(-1) ?? ""] ?? {})).not.toContain(0);
    expect(await counted(many)).toEqual(few);
  });

  it("send their probes by the shared route, and count none as followed (D46)", async () => {
    await using site = await Site.start(form, 2);
    await site.apply("draining", "draining");
    site.host.ip(`route add blackhole ${site.stateOf("draining").links[0]?.peerPrivate}`);
    await site.agent.call("probe", site.stateOf("draining", "draining"), flow.peerPort);
    await expect.poll(() => site.arrivals("request", [1, 2]), { timeout: 10_000 }).toEqual([1, 1]);
    expect(await site.agent.call("packets", "left", 1)).toBe(0);
  });

  it.each(["the same agent", "a restarted agent"])(
    "meet none of their old flows when they return to %s (D48)",
    async (agent) => {
      await using site = await Site.start(form, 2);
      await site.apply("dropping", "dropping");
      await site.agent.call("follow", [1, 2], flow);
      expect(await site.passing("request", [1, 2])).toEqual([1, 2]);
      expect(await site.agent.call("packets", "followed", 1)).toBe(2);

      await site.apply("absent", "dropping");
      if (agent === "a restarted agent") await site.restart();
      await site.apply("dropping", "dropping");
      expect(await site.passing("request", [1, 2])).toEqual([2]);
      expect(await site.agent.call("packets", "followed", 1)).toBe(0);
      expect(await site.agent.call("packets", "followed", 2)).toBe(4);

      await site.agent.call("follow", [1], flow);
      expect(await site.passing("request", [1, 2])).toEqual([1, 2]);
    },
  );

  it.each([
    ["target", "draining", "request"],
    ["source", "switched", "reply"],
  ] as const)("go on at a %s when the kernel refuses the tunnel of one (D39)", async (_, phase, way) => {
    await using site = await Site.start(form, 4);
    site.host.ip("link add baton2 type veth peer name stranger");
    const usual = site.stateOf(...all(phase, 4));
    const state = {
      ...usual,
      links: usual.links.map((link) => (link.id === 2 ? { ...link, kind: "vxlan" as const } : link)),
    };
    await site.agent.call("apply", state);
    expect(await site.agent.call("refusedLinks", state)).toEqual([2]);
    expect(await site.passing(way, [1, 3, 4])).toEqual([1, 3, 4]);
  });

  it.each([
    ["target", "dropping", "request"],
    ["source", "watched", "reply"],
  ] as const)("pass a %s whose 200 drains were saved and loaded with the firewall", async (_, phase, way) => {
    await using site = await Site.start(form, many);
    await site.apply(...all(phase));
    if (way === "request") await site.agent.call("follow", links, flow);
    expect(await site.passing(way, links)).toEqual(links);
    // The guard is a table of the agent's process, which nft can't replace.
    await site.stop();
    site.host.exec("sh", "-c", 'saved=$(nft list ruleset) && nft flush ruleset && echo "$saved" | nft -f -');
    expect(await site.passing(way, links)).toEqual(links);
  });
});

describe("the first address of a source, whose route the others use", () => {
  const form = "behind gateways";

  it("holds back no other if the kernel refuses its route (D39)", async () => {
    await using site = await Site.start(form, 3);
    const usual = site.stateOf(...all("switched", 3));
    const broadcast = ip("10.77.255.255");
    const state = {
      ...usual,
      links: usual.links.map((link) => (link.id === 1 ? { ...link, peerPrivate: broadcast } : link)),
    };
    await site.agent.call("apply", state);
    expect(await site.agent.call("refusedLinks", state)).toEqual([1]);
    expect(await site.passing("reply", [2, 3])).toEqual([2, 3]);
  });

  it("holds back no other if the holder loses its end (D39)", async () => {
    await using site = await Site.start(form, 3);
    await site.apply(...all("switched", 3));
    site.peer.ip(`route add throw ${servedOf(form, 1)} table local`);
    await site.send("reply", [2, 3]);
    expect(site.host.ip(`neigh show ${servedOf(form, 1)}`)).toMatch(/INCOMPLETE|FAILED/);
    await site.agent.call("check");
    expect(await site.passing("reply", [2, 3])).toEqual([2, 3]);
  });

  it("holds back no other if the host loses it (D39)", async () => {
    await using site = await Site.start(form, 3);
    await site.apply(...all("switched", 3));
    site.host.ip(`addr del ${ownOf(form, 1)}/16 dev eth0`);
    await site.agent.call("check");
    expect(await site.passing("reply", [2, 3])).toEqual([2, 3]);
  });
});
