/** FRR announces a floating address. */
import { describe, it } from "vitest";
import { Routed } from "../../system/floating/routed.ts";

describe("when FRR moves an address", { timeout: 300_000 }, () => {
  it.each([4, 6] as const)(
    "connections over IPv%i survive ECMP and the move, and the move back (Z1, Z8)",
    async (family) => {
      await using site = new Routed(family);
      const traffic = await site.begin({ daemon: "frr", whenBoth: "spread", checksSources: true });
      site.hold("lb2", true);
      await site.untilRouted("lb1+lb2", "lb2");
      await traffic.expectProgress();
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      await traffic.open("new", "lb2");
      site.hold("lb1", true);
      site.hold("lb2", false);
      await site.untilRouted("lb1", "lb1");
      for (const group of ["old", "new"]) await traffic.close(group);
    },
  );
});
