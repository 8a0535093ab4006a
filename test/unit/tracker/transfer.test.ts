import { once } from "node:events";
import { expect, test } from "vitest";
import type { Peers } from "../../../src/core/placement/peers.ts";
import { receiveRows } from "../../../src/tracker/transfer.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("a transfer counts its steps, and ends when its source has sent nothing for ten seconds (P18)", async () => {
  const clock = new SimulatedClock();
  const peers: Peers = {
    report: async () => undefined,
    async *rows(_endpoint, _shard, signal) {
      for (let batch = 0; batch < 3; batch++) {
        await clock.sleep(9_000, signal);
        yield [];
      }
      await once(signal, "abort");
      signal.throwIfAborted();
    },
  };
  let steps = 0;
  let end = "";
  const options = { shard: 0, peers, clock, onTransferStep: () => steps++ };
  const rows = receiveRows(options, { name: "t1", endpoint: "t1:1" }, new AbortController().signal);
  const receiving = Array.fromAsync(rows).catch((error: Error) => {
    end = error.message;
  });
  await clock.advance(36_000);
  expect([steps, end]).toEqual([3, ""]);
  await clock.advance(2_000);
  await receiving;
  expect([steps, end]).toEqual([4, "t1 sent nothing for 10 s"]);
});
