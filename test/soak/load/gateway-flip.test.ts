/** The speed of a gateway with many addresses. CI counts what it writes. */
import { expect, test } from "vitest";
import { Hosts } from "../../system/gateway/hosts.ts";

test("a move of one of 10,000 addresses takes less than a fifth of the processor time of the whole table", async () => {
  await using hosts = new Hosts("flip");
  const speed = await hosts.start("fabric", "speed.script.ts", "10000");
  const { wholeMs, flipMs } = await speed.line<{ wholeMs: number; flipMs: number }>(() => true);
  expect(flipMs).toBeLessThan(wholeMs / 5);
});
