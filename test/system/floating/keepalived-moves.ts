/** An unchanged keepalived moves a floating address under live connections. */
import { writeFileSync } from "node:fs";
import { Lan } from "./lan.ts";
import { Traffic } from "./traffic.ts";

/** lb1 holds the address, and has the connections of the group `old`. */
export async function started(lan: Lan, { baton = true, more = "" } = {}): Promise<Traffic> {
  lan.startKeepalived("lb1", 150, more);
  lan.startKeepalived("lb2", 100, more);
  for (const host of lan.hosts) lan.firewall(host);
  await Promise.all([baton && lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  await lan.untilHeldBy("lb1");
  const traffic = new Traffic(lan);
  await traffic.open("old", "lb1");
  return traffic;
}

/** `more`: further lines of keepalived's instance. */
export async function expectKeptInEveryMove(family: 4 | 6, more = ""): Promise<void> {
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
}
