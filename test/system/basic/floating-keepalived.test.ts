/** An unchanged keepalived moves a floating address under live connections. */
import { writeFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { Lan } from "../floating/lan.ts";
import { Traffic } from "../floating/traffic.ts";

/** lb1 holds the address, and has the connections of the group `old`. */
async function started(lan: Lan, { baton = true, more = "" } = {}): Promise<Traffic> {
  lan.startKeepalived("lb1", 150, more);
  lan.startKeepalived("lb2", 100, more);
  for (const host of lan.hosts) lan.firewall(host);
  await Promise.all([baton && lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  await lan.untilHeldBy("lb1");
  const traffic = new Traffic(lan);
  await traffic.open("old", "lb1");
  return traffic;
}

describe("when keepalived moves an address", { timeout: 180_000 }, () => {
  it("its connections are reset without baton", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan, { baton: false });
    for (const host of lan.hosts) lan.sh(host, "nft delete table inet firewall");
    await lan.kill("keepalived-lb1", "SIGTERM");
    await traffic.expectReset("old");
  });

  it.each([
    [4, ""],
    [6, ""],
    [4, "use_vmac"],
    [6, "use_vmac"],
  ] as const)(
    "connections over IPv%i survive a stop, preemption, a priority and a track script %s (Z1, Z2)",
    async (family, more) => {
      await using lan = new Lan(family);
      const traffic = await started(lan, { more });
      await traffic.visit(50);
      await lan.kill("keepalived-lb1", "SIGTERM");
      await lan.untilHeldBy("lb2");
      await traffic.open("after the stop", "lb2");

      lan.startKeepalived("lb1", 150, more);
      await lan.untilHeldBy("lb1");
      await traffic.open("after preemption", "lb1");

      lan.configureKeepalived("lb1", 50, more);
      lan.signal("keepalived-lb1", "SIGHUP");
      await lan.untilHeldBy("lb2");
      await traffic.close("after preemption");

      writeFileSync(lan.sickFile("lb2"), "");
      await lan.untilHeldBy("lb1");
      for (const group of ["old", "after the stop"]) await traffic.close(group);
      await traffic.endVisits();
    },
  );

  it("connections survive while both hosts are masters and announce it in turn (Z1, Z3)", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan, { more: "garp_master_refresh 1" });
    await traffic.visit();
    const dropVrrp = "type filter hook forward priority 0; meta l4proto vrrp drop;";
    lan.sh("switch", `nft 'table bridge split { chain c { ${dropVrrp} }; }'`);
    for (const host of ["lb2", "lb1", "lb2"]) {
      await traffic.untilVisited(host);
      await traffic.expectProgress();
    }
    expect(lan.hosts.map((host) => lan.holds(host))).toEqual([true, true]);
    lan.sh("switch", "nft delete table bridge split");
    await lan.untilHeldBy("lb1");
    await traffic.close("old");
    await traffic.endVisits();
  });

  it("the clients of a dead master get resets, and the backup serves new ones (Z4)", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan);
    for (const host of lan.hosts) lan.sh(host, "nft delete table inet firewall");
    lan.sh("switch", "ip link set to-lb1 nomaster");
    await traffic.expectReset("old");
    await traffic.open("new", "lb2");
    await traffic.close("new");
  });
});
