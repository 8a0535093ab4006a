/** A host with 200 addresses, each with a connection that stays open. */
import { expect, test } from "vitest";
import { drainMany } from "../../../system/many-addresses/drain.ts";

test.each(["lan", "gateways"] as const)(
  "%s: a drain and a resume move all without a pause, and a packet passes as many rules as with two addresses (D46, V11)",
  { timeout: 1_200_000 },
  async (edge) => {
    expect(await drainMany(edge, 200, true)).toEqual(await drainMany(edge, 2, false));
  },
);
