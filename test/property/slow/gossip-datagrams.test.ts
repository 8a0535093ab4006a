import { expect, it } from "vitest";
import { fuzzDatagrams } from "../../support/fuzz-datagrams.ts";

const datagrams = 100_000;

it("100,000 hostile datagrams cause no crash and no growth of memory, and every one is counted", async () => {
  expect(await fuzzDatagrams(datagrams, Math.floor(Math.random() * 2 ** 32))).toMatch(/counted 100000 of 100000/);
});
