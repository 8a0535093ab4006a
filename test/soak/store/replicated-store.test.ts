/** `npm run bench -- store` with a nats-server that baton supports for several copies. */
import { expect, test } from "vitest";
import { benchStore, storeTable } from "../../bench/store.ts";
import { newNatsServer } from "../../support/nats-server.ts";

const timeout = 400_000;

test.skipIf(!newNatsServer)(
  "no confirmed key is lost while three NATS servers are killed and paused in turn",
  { timeout },
  async () => {
    const result = await benchStore({
      faults: 6,
      program: newNatsServer,
      say: () => undefined,
      signal: AbortSignal.timeout(timeout),
    });
    expect(result.confirmed).toBeGreaterThan(100);
    expect(Math.max(...result.missing), storeTable(result)).toBe(0);
    expect(new Set(result.copies).size, storeTable(result)).toBe(1);
  },
);
