/** How the hosts of a pair send each other their counts and their judgement. */
import { expect, test } from "vitest";
import type { Judgement } from "../../../src/core/clients/judgement.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { fnv1a32 } from "../../../src/core/flow/shard.ts";
import type { Conclusion } from "../../../src/floating/clients/address-clients.ts";
import { MessagePace, summaryOf } from "../../../src/floating/clients/message-pace.ts";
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
  const sentAt = (messageAt: (atMs: number) => Message): number[] => {
    const pace = new MessagePace();
    return [0, 90, 500, 1_000].filter((atMs) => pace.due(peer, messageAt(atMs), undefined, atMs).length > 0);
  };
  expect(sentAt(() => ({ a: {} }))).toEqual([0, 500, 1_000]);
  expect(sentAt((atMs) => messageWith(atMs + 1, 50))).toEqual([0, 500, 1_000]);
  expect(sentAt((atMs) => ({ [atMs]: {} }))).toEqual([0, 90, 500, 1_000]);
});

test("while its summary stays the same, a message leaves every 5 s, and the peer keeps the last one between", () => {
  const pace = new MessagePace();
  const readAt = (atMs: number, summary: string) =>
    messageIn(new Map(pace.due(peer, messageWith(atMs + 1, 50), summary, atMs).map((value) => [value, 0])));
  expect(readAt(0, "served")).toEqual(messageWith(1, 50));
  expect([readAt(500, "served"), readAt(4_500, "served")]).toEqual(["incomplete", "incomplete"]);
  expect(readAt(5_000, "served")).toEqual(messageWith(5_001, 50));
  expect(readAt(5_500, "refused")).toEqual(messageWith(5_501, 50));
});

test("only many addresses with final outcomes have a summary, which a failure changes and an answer does not", () => {
  const conclusion = (otherwise: Judgement["otherwise"], answered = 1, failed = 0): Conclusion => ({
    judgement: { findings: [], otherwise, counts: { answered, failed } },
    news: { counts: { reached: true, answered, failed, isOverflowing: false, ports: [] } },
  });
  const served = conclusion("served");
  const beside = (last: Conclusion, mayBePending: boolean) =>
    summaryOf([...Array.from({ length: 15 }, () => served), last], mayBePending);
  expect(summaryOf([served], false)).toBeUndefined();
  expect([beside(conclusion("pending"), true), beside(conclusion("unknown"), true)]).toEqual([undefined, undefined]);
  expect(beside(served, true)).toBeDefined();
  expect(beside(conclusion("served", 9), true)).toBe(beside(served, true));
  expect(beside(conclusion("served", 1, 1), false)).not.toBe(beside(served, false));
  expect(beside(conclusion("unproven"), false)).not.toBe(beside(served, false));
});
