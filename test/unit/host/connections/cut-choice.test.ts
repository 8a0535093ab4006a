import { expect, test } from "vitest";
import { CutChoice, type Orders } from "../../../../src/host/connections/cut-choice.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

const connection = (silentMs: number, port = 443, peer = "198.51.100.7") => ({ peer: ip(peer), port, silentMs });

/** Lists the connections four times a second, and returns those that each second has ended. */
function run(count: number, orders: Orders, seconds: number): number[][] {
  const choice = new CutChoice();
  const open = new Set(Array.from({ length: count }, (_, index) => connection(index)));
  return Array.from({ length: seconds }, (_, second) =>
    [0, 250, 500, 750].flatMap((ms) =>
      choice.choose("sockets", [...open], orders, second * 1_000 + ms).map((one) => {
        open.delete(one);
        return one.silentMs;
      }),
    ),
  );
}

test.each([2_000, 60, 3])("a cut of %i connections is even, and ends idle ones first (R24)", (count) => {
  const seconds = run(count, { cuts: [{ id: 1, overMs: 30_000 }] }, 31);
  expect(seconds.flat()).toEqual(Array.from({ length: count }, (_, index) => count - 1 - index));
  expect(Math.max(...seconds.map(({ length }) => length))).toBeLessThanOrEqual(Math.ceil(count / 30) + 1);
  expect(Math.abs(seconds.slice(0, 15).flat().length - count / 2)).toBeLessThanOrEqual(1 + count / 100);
});

test("an order takes only its client and its ports", () => {
  const all = [connection(0), connection(0, 22), connection(0, 22, "198.51.101.7"), connection(0, 22, "2001:db8::7")];
  const cuts = [{ id: 1, overMs: 0, client: "198.51.100.0/24", ports: ["tcp/22" as const] }];
  expect(new CutChoice().choose("sockets", all, { cuts }, 0)).toEqual([all[1]]);
  expect(new CutChoice().choose("datagrams", all, { cuts }, 0)).toEqual([]);
});

test("an order is done after every kind of connection, and then takes no more", () => {
  const [choice, orders] = [new CutChoice(), { cuts: [{ id: 4, overMs: 0 }] }];
  for (const kind of ["sockets", "translated", "datagrams"] as const) {
    expect(choice.done).toEqual([]);
    expect(choice.choose(kind, [connection(0)], orders, 0)).toHaveLength(1);
  }
  expect(choice.choose("sockets", [connection(0)], orders, 1)).toEqual([]);
  expect(choice.done).toEqual([4]);
});

test("only TCP connections are closed for being idle", () => {
  const all = [connection(999), connection(1_000)];
  expect(new CutChoice().choose("translated", all, { closeIdleMs: 1_000 }, 0)).toEqual([all[1]]);
  expect(new CutChoice().choose("datagrams", all, { closeIdleMs: 1_000 }, 0)).toEqual([]);
});
