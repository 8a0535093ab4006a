/** One row of each kind from the table of reachability. The soak has the others. */
import { describe, expect, it } from "vitest";
import { compareReach } from "./compare.ts";
import { rows } from "./table.ts";

describe("whoever can't open a connection or a flow without baton can't with it (D43, D44, D45, Z14, Z15)", () => {
  for (const { name, build, inCi = [] } of rows)
    if (inCi.length > 0)
      it(name, async () => {
        await using network = await build();
        expect(await compareReach(network, inCi)).toEqual([]);
      });
});
