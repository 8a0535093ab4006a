/** `npm run bench -- store` with the installed nats-server. */
import { expect, test } from "vitest";
import { benchStore, storeTable } from "../../bench/store.ts";

const timeout = 400_000;

test("no confirmed key is lost while three NATS servers are killed and paused in turn", { timeout }, async () => {
  const result = await benchStore({ faults: 6, say: () => undefined, signal: AbortSignal.timeout(timeout) });
  expect(result.confirmed).toBeGreaterThan(100);
  expect(Math.max(...result.missing), storeTable(result)).toBe(0);
});
