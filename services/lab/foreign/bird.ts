/** BIRD on the router and on each instance. An instance announces the addresses that its agent puts on baton's device. */
import { writeFileSync } from "node:fs";
import { routedDevice } from "../../../src/host/dataplane/agent/on-host-routing.ts";
import { tryCommand } from "../command.ts";
import { type Host, hostsOf, type LabPlan } from "../plan.ts";
import type { ProgramKind } from "../program-kind.ts";

export const bird: ProgramKind = {
  configure: ({ plan, directory }, { name }, host) => writeFileSync(directory.config(name), birdConfig(plan, host)),
  command: ({ directory }, { name }) => ["bird", "-f", "-c", directory.config(name), "-s", directory.socket(name)],
  async readiness({ namespace }) {
    const { stdout } = await tryCommand("ip", ["netns", "exec", namespace, "ss", "-Htn", "state", "established"]);
    return /:179\s/.test(stdout) ? { kind: "ready" } : { kind: "not-ready", reasons: ["it has no BGP session"] };
  },
};

function birdConfig(plan: LabPlan, host: Host): string {
  const isRouter = host.role === "router";
  const protocols = host.families.flatMap((family) => [
    isRouter
      ? `protocol kernel { merge paths; ${family} { export all; }; }`
      : `protocol direct { ${family}; interface "${routedDevice}"; }`,
    ...hostsOf(plan, isRouter ? "instance" : "router").map((peer) =>
      [
        `protocol bgp { local ${numberOf(host)[family]} as ${systemOf(host)}; neighbor ${numberOf(peer)[family]} as ${systemOf(peer)};`,
        "hold time 6; connect delay time 1; connect retry time 1; error wait time 1, 1;",
        `${family} { ${isRouter ? "import all; export none;" : "import none; export all;"} }; }`,
      ].join(" "),
    ),
  ]);
  return [`router id ${numberOf(host).ipv4};`, "protocol device { }", ...protocols, ""].join("\n");
}

/** On the uplink, if the host has one. */
function numberOf({ name, cables }: Host): { readonly ipv4: string; readonly ipv6: string } {
  const number = cables.findLast(({ network }) => network !== "clients")?.numbers[0];
  if (number === undefined) throw new Error(`${name} has no address on the fabric`);
  return number;
}

function systemOf(host: Host): number {
  return 65_000 + Number(numberOf(host).ipv4.split(".")[3]);
}
