/** An unchanged Pacemaker moves a floating address with its resource agent IPaddr2, under live connections. */

import { describe, expect, it } from "vitest";
import { configure, handOver, resume } from "../../system/floating/draining.ts";
import { Lan } from "../../system/floating/lan.ts";
import { Traffic } from "../../system/floating/traffic.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { inFull } from "../extent.ts";
import { Pacemaker } from "./pacemaker.ts";

function resourceXml(parameters: Readonly<Record<string, string | number>>): string {
  const pairs = Object.entries(parameters).map(
    ([name, value]) => `<nvpair id="${name}" name="${name}" value="${value}"/>`,
  );
  return `<primitive id="floating" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="parameters">${pairs.join("")}</instance_attributes>
    <operations><op id="check" name="monitor" interval="2s" timeout="60s"/></operations>
  </primitive>`;
}

describe("when Pacemaker moves an address", { timeout: 600_000 }, () => {
  it.each([
    ...inFull([4, {}]),
    // baton's copy of the address has this prefix length, too.
    [4, { cidr_netmask: 32 }],
    [6, { cidr_netmask: 64 }],
  ] as const)(
    "connections over IPv%i survive a move and a standby, with the parameters %j (Z1, Z2)",
    async (family, more) => {
      await using lan = new Lan(family);
      await using pacemaker = new Pacemaker(lan);
      await Promise.all([
        pacemaker.untilOnline(),
        lan.install(),
        ...lan.hosts.map((host) => lan.serve(host, { bound: true })),
      ]);
      await pacemaker.command(
        "cibadmin",
        "--create",
        "--scope",
        "resources",
        "--xml-text",
        resourceXml({ ip: lan.address, ...more }),
      );
      const settle = async (holder: string, ...command: string[]) => {
        await pacemaker.command(...command);
        await pacemaker.command("crm_resource", "--wait");
        await lan.untilHeldBy(holder);
      };
      await settle("lb1", "crm_resource", "--resource", "floating", "--ban", "--node", "lb2");
      const traffic = new Traffic(lan);
      await traffic.open("old", "lb1");
      await traffic.visit(50);

      await settle("lb2", "crm_resource", "--resource", "floating", "--move", "--node", "lb2");
      await traffic.untilVisited("lb2");
      await traffic.open("after the move", "lb2");

      await settle("lb1", "crm_standby", "--node", "lb2", "--update", "on");
      await traffic.untilVisited("lb1");
      await traffic.open("after the standby", "lb1");
      for (const group of ["old", "after the move", "after the standby"]) await traffic.close(group);
      await traffic.endVisits();
      expect(await pacemaker.command("crm_mon", "-1", "--failcounts")).not.toMatch(/fail/i);
    },
  );
});

it("`baton floating drain` and `resume` work with the documented commands", { timeout: 600_000 }, async () => {
  await using lan = new Lan(4);
  await using pacemaker = new Pacemaker(lan);
  await Promise.all([
    pacemaker.untilOnline(),
    lan.install("--keep", "planned"),
    ...lan.hosts.map((host) => lan.serve(host)),
  ]);
  const create = (scope: string, xml: string) =>
    pacemaker.command("cibadmin", "--create", "--scope", scope, "--xml-text", xml);
  await create("resources", resourceXml({ ip: lan.address }));
  await create("constraints", '<rsc_location id="first" rsc="floating" node="lb1" score="100"/>');
  await lan.untilHeldBy("lb1");
  configure(
    lan,
    "lb1",
    blockWith("docs/setup/floating.md", "crm_resource").replaceAll("crm_", `${pacemaker.prefix.join(" ")} crm_`),
  );
  const traffic = new Traffic(lan, { udp: false });
  await traffic.open("old", "lb1");
  const drain = await handOver(lan, "lb1");
  await traffic.open("at the peer", "lb2");
  await traffic.close("old");
  await drain.prints(/This host is free\./);
  expect(await lan.floating("lb1", "drain")).toMatchObject({ code: 0 });
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await traffic.close("at the peer");
});
