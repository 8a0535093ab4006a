/** Runs the suite of drains for a remap and for floating addresses. */
import { describe, expect } from "vitest";
import { hasVariants, inSoak } from "../../support/variants.ts";
import { eventually } from "../dual-lab.ts";
import { Lan } from "../floating/lan.ts";
import { configOf } from "../floating/readiness.ts";
import { Routed } from "../floating/routed.ts";
import type { Site } from "../floating/site.ts";
import { Actor } from "../kernel/actor.ts";
import { LabFixture } from "../lab-fixture.ts";
import { cutAll } from "../translated/conversations.ts";
import type { CutCalls } from "./cut-ports.script.ts";
import { type Drained, drainSuite } from "./suite.ts";

describe("the drain of a remap", () =>
  drainSuite(async (resources) => {
    const fixture = resources.use(await LabFixture.start("drains"));
    let id = "";
    return {
      address: fixture.publicAddress,
      namespaces: { source: fixture.namespace("vm-a"), client: fixture.namespace("client1") },
      async move() {
        ({ id } = await fixture.remap("vm-b", "draining"));
      },
      count: async () => (await fixture.show(id)).flows.remaining,
      report: async () => (await fixture.show(id)).flows,
      async cutPorts(ports) {
        const options = ports.flatMap((port) => ["--port", `tcp/${port}`]);
        expect(await fixture.baton("remaps", "cut", id, "--yes", ...options)).toMatchObject({ code: 0 });
      },
      async cutAll() {
        const before = await fixture.show(id);
        const [after = before] = await cutAll(fixture, [id]);
        return after.flows.cut - before.flows.cut;
      },
    };
  }));

function floating(site: Site, move: () => Promise<void>): Drained {
  const [source = "", client = ""] = ["lb1", "far"].map((name) => site.inside(name).at(-1));
  return {
    address: site.address,
    namespaces: { source, client },
    move,
    count: async () => (await site.listed("lb1")).connectionsHere,
    async cutPorts(ports) {
      await using actor = await Actor.start<CutCalls>({ name: source }, "../drain/cut-ports.script.ts");
      await actor.call("cut", configOf(site, "lb1").stateDirectory, site.address, ports);
      expect(site.sh("lb1", "nft list tables")).not.toContain("baton_cut");
    },
    async cutAll() {
      const { code, stdout, stderr } = await site.floating(
        "lb1",
        "wait",
        "--deadline=1s",
        "--on-deadline=cut",
        "--json",
      );
      expect(code, stderr).toBe(0);
      expect(stderr).not.toContain("no reset");
      expect((await site.listed("lb1")).connectionsHere).toBe(0);
      return JSON.parse(stdout.trim().split("\n").at(-1) ?? "").cut;
    },
  };
}

describe.each([[4, "runs"], ...inSoak([6, "runs"]), [6, "has died"]] as const)(
  "the drain of a floating IPv%i address whose agent %s",
  (family, agent) =>
    drainSuite(async (resources) => {
      const lan = resources.use(new Lan(family));
      lan.move("lb1");
      await lan.install();
      const report = async () => JSON.parse((await lan.floating("lb1", "history", "--json")).stdout).at(-1);
      const drained = floating(lan, async () => {
        lan.move("lb2");
        if (agent === "has died") await lan.kill("agent-lb1", "SIGKILL");
        else await eventually(async () => (await report())?.ended !== undefined, true);
      });
      return agent === "runs" ? { ...drained, report } : drained;
    }),
);

if (hasVariants)
  describe("the drain of a floating address behind routers that check sources", () =>
    drainSuite(async (resources) => {
      const site = resources.use(new Routed(4));
      site.hold("lb1", true);
      site.startBgp({ checksSources: true });
      await Promise.all([site.install(), site.untilRouted("lb1", "lb1")]);
      return floating(site, async () => {
        site.hold("lb2", true);
        site.hold("lb1", false);
        await site.untilRouted("lb2", "lb2");
      });
    }));
