/** An unchanged Pacemaker moves a floating address with its resource agent IPaddr2, under live connections. */
import { describe, expect, it } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { Traffic } from "../../system/floating/traffic.ts";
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
    [4, {}],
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
