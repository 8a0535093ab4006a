/** A pair of the last release. test/soak/floating/floating-versions.test.ts has variants, and the earlier releases. */
import { expect, it } from "vitest";
import { startDrain } from "./draining.ts";
import { Lan } from "./lan.ts";
import { current, startPairOf, useRelease } from "./versions.ts";

const lastRelease = useRelease("0.7.0");

it("a pair with version 0.7.0 on one host drains in both directions (Z1)", async () => {
  await using lan = new Lan(4);
  // With preemption, the resume would move the address back before the second drain.
  const traffic = await startPairOf(lan, current, lastRelease(), "nopreempt");
  await traffic.visit(100);

  const there = startDrain(lan, "lb1", ["drain"]);
  await there.prints(/has taken \S+ over/);
  await traffic.open("at the released host", "lb2");
  await traffic.close("old");
  await there.prints(/connections survived.*You can switch it off now/s);
  expect(await lan.baton("lb1", "resume", "--directory", lan.directory("lb1"))).toMatchObject({ code: 0 });
  expect(lan.hosts.filter((host) => lan.holds(host))).toEqual(["lb2"]);

  const back = startDrain(lan, "lb2", ["drain"], lastRelease());
  await back.prints(/has taken \S+ over/);
  await traffic.open("new", "lb1");
  await traffic.close("at the released host");
  await back.prints(/connections survived.*You can switch it off now/s);
  await traffic.close("new");
  await traffic.endVisits();
});
