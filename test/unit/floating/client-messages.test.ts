/** How the hosts of a pair send each other their counts and their judgement. */
import { expect, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { fnv1a32 } from "../../../src/core/flow/shard.ts";
import { MessagePace } from "../../../src/floating/clients/message-pace.ts";
import { type Message, messageIn, numbersOf } from "../../../src/floating/clients/messages.ts";

const peer = "10.0.1.12" as IpAddress;
const messageWith = (answered: number, addresses = 1): Message =>
  Object.fromEntries(
    Array.from({ length: addresses }, (_, index) => [
      `10.1.${index >> 8}.${index & 255}`,
      {
        counts: {
          reached: true,
          answered: answered && fnv1a32(`${index} ${answered}`),
          failed: 0,
          isOverflowing: false,
          ports: [],
        },
      },
    ]),
  );
const aged = (message: Message, ageMs: number) => numbersOf(message).map((value) => [value, ageMs] as const);

test("the newest message counts, also beside a longer earlier one and other answers", () => {
  const others = [1, 0xffff_ffff].map((value) => [value, 0] as const);
  expect(messageIn(new Map([...aged(messageWith(1, 5), 200), ...aged(messageWith(2), 4), ...others]))).toEqual(
    messageWith(2),
  );
});

test("a message with a lost number is incomplete, and an older agent sends none", () => {
  expect(messageIn(new Map(aged(messageWith(1), 0).toSpliced(5, 1)))).toBe("incomplete");
  expect(
    messageIn(
      new Map([
        [fnv1a32("clients start"), 0],
        [fnv1a32("clients end"), 0],
      ]),
    ),
  ).toBe("none");
});

test("1,000 idle addresses fit into a message, and busy ones lose the last addresses", () => {
  expect(messageIn(new Map(aged(messageWith(0, 1_000), 0)))).toEqual(messageWith(0, 1_000));
  const kept = Object.keys(messageIn(new Map(aged(messageWith(1, 1_000), 0)))).length;
  expect([kept > 200, kept < 1_000]).toEqual([true, true]);
});

test("a message is repeated twice a second, and a short one leaves at once when it changes", () => {
  const long = Array.from({ length: 202 }, (_, index) => index);
  const sentAt = (messageAt: (atMs: number) => readonly number[]): number[] => {
    const pace = new MessagePace();
    return [0, 90, 500, 1_000].filter((atMs) => pace.isDue(peer, messageAt(atMs), atMs));
  };
  expect(sentAt(() => [1, 2, 3])).toEqual([0, 500, 1_000]);
  expect(sentAt((atMs) => [...long, atMs])).toEqual([0, 500, 1_000]);
  expect(sentAt((atMs) => [1, 2, atMs])).toEqual([0, 90, 500, 1_000]);
});
