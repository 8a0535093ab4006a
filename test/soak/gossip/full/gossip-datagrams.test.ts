/** Sends ten million random datagrams to one member. test/property does the same with a hundredth of them. */
import { expect, it } from "vitest";
import { fuzzDatagrams } from "../../../support/fuzz-datagrams.ts";

const datagrams = 10_000_000;

it("a member counts each of ten million random datagrams, without a crash or growing memory", async () => {
  expect(await fuzzDatagrams(datagrams, 1)).toMatch(/counted 10000000 of 10000000/);
}, 1_800_000);
