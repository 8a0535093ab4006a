/** Variants of test/system/floating/floating-first-packets.test.ts. */
import { it } from "vitest";
import { expectFirstPackets } from "../../system/floating/first-packets.ts";
import { inFull } from "../extent.ts";

it.each([[6, "host"], [4, "container"], ...inFull([6, "container"])] as const)(
  "an idle IPv%i connection of a %s may begin with any packet after a move (X10)",
  { timeout: 180_000 },
  (family, server) => expectFirstPackets(family, server),
);
