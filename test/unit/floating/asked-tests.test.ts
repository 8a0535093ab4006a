import { expect, test } from "vitest";
import type { TestOutcome } from "../../../src/core/serving/test-connections.ts";
import { AskedTests } from "../../../src/floating/planned/asked-tests.ts";
import { publicA } from "../../support/fake-cluster.ts";

test("an agent tests only what a peer asks about, and answers only with a recent outcome (V20)", async () => {
  const runs: ((outcomes: TestOutcome[]) => void)[] = [];
  let nowMs = 0;
  const tests = new AskedTests({ run: () => new Promise((end) => runs.push(end)) }, { monotonicMs: () => nowMs });
  const ask = (protocol: "tcp" | "udp") =>
    tests.round((outcomeOf) => outcomeOf({ address: publicA, protocol, port: 53 }));
  const finish = async (outcome: TestOutcome) => runs.at(-1)?.([outcome]);
  expect([ask("udp"), runs.length]).toEqual(["unknown", 0]);
  expect([ask("tcp"), ask("tcp"), runs.length]).toEqual([undefined, undefined, 1]);
  await finish("refused");
  expect([ask("tcp"), ask("tcp")]).toEqual(["refused", undefined]);
  await finish("passed");
  nowMs = 3_000;
  expect(ask("tcp")).toBeUndefined();
});
