/** An unchanged keepalived moves a floating address under live connections. */
import { writeFileSync } from "node:fs";
import { describe, it } from "vitest";
import { Lan } from "./floating/lan.ts";
import { Traffic } from "./floating/traffic.ts";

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
  ] as const)(
    "connections over IPv%i survive a stop, preemption, a priority and a track script %s (Z1, Z2)",
    async (family, more) => {
      await using lan = new Lan(family);
      const traffic = await started(lan, { more });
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
    },
  );
});
