/** Enough addresses for look-ups, shared listings and gathered orders. The soak has 200, also behind a gateway. */
import { expect, it } from "vitest";
import { drainMany } from "./drain.ts";

it("a drain and a resume of 12 addresses break no connection, and a packet passes as many rules as with two (D46, V40)", {
  timeout: 400_000,
}, async () => {
  const [few, many] = [await drainMany("lan", 2, false), await drainMany("lan", 12, true)];
  expect(Object.values(few)).not.toContain(0);
  expect(many).toEqual(few);
});
