/** 100,000 open connections at the source. `npm run bench -- publish` measures the time. */
import { expect, test } from "vitest";
import { benchPublish, publishedFlows as flows } from "../../bench/publish.ts";

test("100,000 connections are listed and published, before a remap and at an agent's start", async () => {
  expect(await benchPublish(1)).toMatchObject([true, false].map((wasKnown) => ({ wasKnown, flows, known: flows })));
}, 180_000);
