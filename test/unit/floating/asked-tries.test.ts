import { expect, test } from "vitest";
import type { TryOutcome } from "../../../src/core/serving/tries.ts";
import { AskedTries } from "../../../src/floating/planned/asked-tries.ts";
import { publicA } from "../../support/fake-cluster.ts";

test("an agent tries only what a peer asks about, and answers only with a recent outcome (V20)", async () => {
  const runs: ((outcomes: TryOutcome[]) => void)[] = [];
  let nowMs = 0;
  const tries = new AskedTries({ run: () => new Promise((end) => runs.push(end)) }, { monotonicMs: () => nowMs });
  const ask = (protocol: "tcp" | "udp") =>
    tries.round((outcomeOf) => outcomeOf({ address: publicA, protocol, port: 53 }));
  const finish = async (outcome: TryOutcome) => runs.at(-1)?.([outcome]);
  expect([ask("udp"), runs.length]).toEqual(["unknown", 0]);
  expect([ask("tcp"), ask("tcp"), runs.length]).toEqual([undefined, undefined, 1]);
  await finish("refused");
  expect([ask("tcp"), ask("tcp")]).toEqual(["refused", undefined]);
  await finish("passed");
  nowMs = 3_000;
  expect(ask("tcp")).toBeUndefined();
});
