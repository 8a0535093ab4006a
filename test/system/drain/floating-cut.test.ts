/** Cuts of a floating address's translated connections whose ends can't answer. */
import { expect, it } from "vitest";
import { eventually } from "../dual-lab.ts";
import { Lan } from "../floating/lan.ts";
import { withinMs } from "../floating/site.ts";

/** More than one transaction adds to the cut's table. */
const count = 600;

it("resets the clients of a container that is gone, and warns of those that it can't reach (D35)", async () => {
  await using lan = new Lan(4);
  await lan.serveInContainer("lb1");
  lan.move("lb1");
  await lan.install();
  const idle = { group: "idle", to: lan.address, kind: "echo", timeoutMs: withinMs } as const;
  const reachable = lan.client("near");
  await reachable.open({ ...idle, count });
  await lan.client("far").open({ ...idle, count: 2 });
  lan.move("lb2");
  for (const name of ["in-lb1", "far"]) lan.sh(name, "ip link set eth0 down");
  const { code, stdout, stderr } = await lan.floating("lb1", "wait", "--deadline=1s", "--on-deadline=cut");
  expect(code, stderr).toBe(0);
  expect(stdout).toContain(`${count + 2} connections were cut`);
  expect(stderr).toContain("warning: 2 connections got no reset");
  await eventually(async () => (await reachable.report({ group: "idle" })).kinds[0]?.failures["reset"], count);
  expect((await lan.listed("lb1")).connectionsHere).toBe(0);
});
