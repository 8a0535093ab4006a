/** An unchanged keepalived moves a floating address under live connections. test/system/tour has the common case. */
import { describe, expect, it } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { expectKeptInEveryMove, started } from "../floating/keepalived-moves.ts";
import { Lan } from "../floating/lan.ts";

describe("when keepalived moves an address", { timeout: 180_000 }, () => {
  it.each([[6, ""], [4, "use_vmac"], ...inSoak([6, "use_vmac"])] as const)(
    "connections over IPv%i survive a stop, preemption, a priority and a track script %s (Z1, Z2)",
    expectKeptInEveryMove,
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
