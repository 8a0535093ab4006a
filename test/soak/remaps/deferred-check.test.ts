/** A target whose server listens at the host's own address, and never binds the moving one. */
import { expect, it } from "vitest";
import { LiveTraffic } from "../../system/edges/live-suite.ts";
import { ClusterSite } from "../../system/unfit/cluster-site.ts";
import { web } from "../../system/unfit/site.ts";

it("a deferred check that never passes returns the address, and all clients are served (R29)", async () => {
  await using site = await ClusterSite.start("lan", "deferred");
  const { address, source, target, lab } = site;
  await site.serve(source, web);
  await site.serve(target, web, site.ownAddress(target));
  await site.untilKnown();
  const traffic = new LiveTraffic(lab.fixture);
  await traffic.open(source);
  const remap = ["remap", address, "--to", target, "--check", "tcp:80"];
  expect((await site.baton(...remap, "--dry-run")).text).toMatch(/tcp:80 is deferred/);
  const moving = site.baton(...remap, "--yes", "--wait", "completed");
  await lab.nextRemap(({ phase }) => phase === "draining");
  expect([await site.ask(web), await site.holder()]).toEqual([source, target]);
  expect(await moving).toEqual({
    code: 1,
    text: expect.stringMatching(/went back because the check tcp:80 failed.*is deferred.*has not passed.*but none at/s),
  });
  expect([await site.ask(web), await site.holder()]).toEqual([source, source]);
  await traffic.expectAlive();
});
