/** The table of reachability, with the firewalls that CI leaves out. */
import { describe, expect, it } from "vitest";
import { compareReach } from "../../system/reach/compare.ts";
import { firewalls } from "../../system/reach/firewalls.ts";
import { rows } from "../../system/reach/table.ts";

describe("whoever can't open a connection or a flow without baton can't with it", { timeout: 600_000 }, () => {
  for (const { name, build, inCi = [] } of rows)
    it(name, async () => {
      const others = firewalls.filter(
        ({ by, policy }) => !inCi.some((each) => each.by === by && each.policy === policy),
      );
      await using network = await build();
      expect(await compareReach(network, others)).toEqual([]);
    });
});
