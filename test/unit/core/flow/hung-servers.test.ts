import { expect, it } from "vitest";
import { floatingLimits, HungServers } from "../../../../src/core/flow/hung-servers.ts";
import { ProgressMeter } from "../../../../src/core/flow/progress.ts";
import { changesOfSocket, type Signs, type SocketProgress, unreadDataOf } from "../../../../src/core/flow/signs.ts";

type Behaviour = (nowMs: number) => Partial<SocketProgress>;

const stepMs = 100;
const times = Array.from({ length: 200 }, (_, step) => step * stepMs);
const quiet = { cookie: 1n, unanswered: 0, bytes: 0n, segments: 0, dataSegments: 0, unreadBytes: 0, unsentBytes: 0 };

function cutMs(behaviour: Behaviour, movedMs?: number, judge = new HungServers()): number | undefined {
  return times.find((nowMs) => {
    const socket = { ...quiet, ...behaviour(nowMs) };
    const changes = changesOfSocket(nowMs === 0 ? undefined : { ...quiet, ...behaviour(nowMs - stepMs) }, socket);
    const reading = { id: 1, port: 80, unreadBytes: unreadDataOf(socket), unsentBytes: 0, ...changes };
    return judge.judge([reading], nowMs, movedMs).length > 0;
  });
}

function unservedMs(behaviour: Behaviour): number | undefined {
  const meter = new ProgressMeter();
  const timeouts = { established: 0, unacknowledged: 0 };
  return times.find((nowMs) => meter.note([{ ...quiet, ...behaviour(nowMs) }], [], timeouts, nowMs).unserved > 0);
}

const pausing: Behaviour = (ms) => ({ unreadBytes: ms < 2_200 ? 80 : 0 });

it.each<[string, Behaviour, { remap?: number; floating?: number }]>([
  ["reads uploads every 5 s", (ms) => ({ unreadBytes: 90_000, bytes: BigInt(Math.ceil(ms / 5_000)) }), {}],
  ["hangs with one unread byte", () => ({ unreadBytes: 1 }), { remap: 2_500, floating: 1_900 }],
  ["has not read a FIN", () => ({ unreadBytes: 1, state: "CLOSE_WAIT" }), {}],
  ["pauses for 2.2 s", pausing, { floating: 1_900 }],
])("remaps and floating addresses differ only by their limit for a server that %s", (_, behaviour, expected) => {
  expect({ remap: unservedMs(behaviour), floating: cutMs(behaviour) }).toEqual(expected);
});

it("a higher limit outlasts a pause", () => {
  expect(cutMs(pausing, undefined, new HungServers({ ...floatingLimits, hungMs: 5_000 }))).toBeUndefined();
});

/** An upload waits. Probes are packets without data. */
const queued =
  (sentMs: number, probesMs: readonly number[] = []): Behaviour =>
  (nowMs) => ({
    unreadBytes: 50_000,
    segments: probesMs.filter((ms) => ms <= nowMs).length,
    dataAgoMs: nowMs - sentMs,
  });

it.each<[string, Behaviour, number | undefined]>([
  ["has sent before the move", queued(-900), undefined],
  ["has sent between the move and the first sample", queued(-100), 1_900],
  ["probes a closed window", queued(-900, [3_000]), 3_000],
])("a waiting client is cut only if it would get a reset without baton (Z10): one that %s", (_, client, expected) => {
  expect(cutMs(client, -300)).toBe(expected);
});

const backlog = { unreadBytes: 32_768 };
const served = { isServed: true };
const slowReader = { unreadBytes: 0, unsentBytes: 1 };

/** A row has the connections of each second. Without further signs, a connection has one unread byte. */
it.each<[string, (second: number) => Partial<Signs>[], number[], number[]]>([
  ["an outbound connection", () => [{ port: undefined }], [], []],
  ["a request beside a served one", () => [{}, served], [], [0]],
  ["an old request and a new one", (second) => (second < 4 ? [{}] : [{}, {}]), [0, 1], [0]],
  ["a request beside a slow reader", () => [{}, slowReader], [0], [0]],
  ["a stream beside a slow reader", () => [backlog, slowReader], [], []],
  ["a request after a throttled stream", (second) => [second < 2 ? { ...backlog, ...served } : {}], [0], [0]],
  [
    "a stream that was read only before its backlog",
    (second) => [second < 1 ? {} : { ...backlog, isServed: second === 1 }],
    [0],
    [0],
  ],
])("the scope decides who waits for a hung server: %s", (_, signsAt, port, connection) => {
  for (const scope of ["port", "connection"] as const) {
    const servers = new HungServers({ hungMs: 2_000, scope });
    const hung = [0, 1, 2, 3, 4].map((second) => {
      const sample = signsAt(second).map((signs, id) => ({
        id,
        port: 80,
        unreadBytes: 1,
        unsentBytes: 0,
        isServed: false,
        ...signs,
      }));
      return servers.judge(sample, second * 1_000).map(({ id }) => id);
    });
    expect(hung.at(-1)).toEqual({ port, connection }[scope]);
  }
});
