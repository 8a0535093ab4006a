/** A secure cluster of version 0.3.0. test/soak/packages/upgrade-hosted.test.ts has the last release. */
import { it } from "vitest";
import { releases, unpackCheckout } from "../../support/checkout.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";
import { UpgradedCluster } from "./upgraded-cluster.ts";

it("a cluster of version 0.3.0 loses nothing in an upgrade, a restore of its backup, and on the way back (Y1, F15)", {
  timeout: 1_200_000,
}, async () => {
  using released = await unpackCheckout(releases["0.3.0"]);
  await using cluster = await TypedCluster.create({ name: "baton-t-settings", edge: "lan" });
  const steps = new UpgradedCluster(cluster, released.root);
  await steps.start();
  await steps.fillAndBackUp();
  await steps.upgrade();
  await steps.restore();
  await steps.endRampAndCordon();
  await steps.goBack();
});
