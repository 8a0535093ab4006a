import { expect, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { RoundPace } from "../../../src/floating/clients/round-pace.ts";

const peer = "10.0.1.12" as IpAddress;

test("a long round is repeated within a second, and a short or changed one at each look", () => {
  const long = Array.from({ length: 202 }, (_, index) => index);
  const sentAt = (roundAt: (atMs: number) => readonly number[]): number[] => {
    const pace = new RoundPace();
    return [0, 90, 500, 1_000].filter((atMs) => pace.isDue(peer, roundAt(atMs), atMs));
  };
  expect(sentAt(() => long)).toEqual([0, 1_000]);
  expect(sentAt((atMs) => [...long, atMs])).toEqual([0, 90, 500, 1_000]);
  expect(sentAt(() => [1, 2, 3])).toEqual([0, 90, 500, 1_000]);
});
