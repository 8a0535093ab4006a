/** The exact limits of the library's parts, and what they release, which a whole subscription does not show. */
import { getEventListeners } from "node:events";
import { ErrorCode, type JetStreamManager, type NatsConnection, NatsError, type StreamInfo } from "nats";
import { describe, expect, it, vi } from "vitest";
import { apiCodes } from "../../../../src/cluster/bus/nats-fault.ts";
import { Attempt, runningMaxMs } from "../../../../src/sdk/events/attempt.ts";
import { Attempts } from "../../../../src/sdk/events/attempts.ts";
import { Bookmark } from "../../../../src/sdk/events/bookmark.ts";
import { failedEventsOf } from "../../../../src/sdk/events/failed-events.ts";
import { Patience } from "../../../../src/sdk/events/patience.ts";
import { hasExpired } from "../../../../src/sdk/events/position.ts";
import { ReaderLock } from "../../../../src/sdk/events/reader-lock.ts";
import type { Offer } from "../../../../src/sdk/events/received.ts";
import { Records } from "../../../../src/sdk/events/records.ts";
import { despiteReload, mayBeReload } from "../../../../src/sdk/events/reload.ts";
import { type Reading, StreamReader } from "../../../../src/sdk/events/stream-reader.ts";
import { address, Cluster, finish, numbered, otherAddress, pass, simulateTime, startMs, timeout } from "./cluster.ts";
import { MemoryConnection } from "./memory-connection.ts";
import { apiError } from "./memory-jetstream.ts";

async function parts() {
  const cluster = new Cluster();
  const memory = new MemoryConnection(cluster.server, undefined);
  const connection = memory as unknown as NatsConnection;
  const manager: JetStreamManager = await connection.jetstreamManager({ checkAPI: false });
  const durable = { manager, stream: cluster.stream.name, name: "audit", user: undefined };
  const stop = new AbortController();
  const waiting = { follow: true, isOptional: false, signal: stop.signal };
  return { cluster, memory, connection, durable, records: new Records(durable, connection), stop, waiting };
}

const place = { sequence: 1, index: 0, atMs: startMs };
const offer: Offer<string> = { content: { message: "a" }, place, sequence: 1, subject: "test", atMs: startMs };

describe("an attempt", () => {
  it.each<[string, number, (attempt: Attempt<string>) => unknown, boolean]>([
    ["the first", 0, () => undefined, true],
    ["a later", 1, () => undefined, false],
    ["a retried", 0, (attempt) => attempt.retry(), false],
    ["one whose record is being written", 0, (attempt) => void attempt.recordRunning(), false],
  ])(
    "%s, after %i others, needs a write when the loop goes on, unless it is plain",
    async (_name, earlier, act, isPlain) => {
      const attempt = new Attempt(offer, earlier, (await parts()).records);
      act(attempt);
      expect(attempt.isPlainSuccess).toBe(false);
      attempt.isFinished = true;
      expect(attempt.isPlainSuccess).toBe(isPlain);
    },
  );

  it("that is delivered again ends its request also if NATS has stored no record of the attempt", async () => {
    const { cluster, records } = await parts();
    for (const name of ["aside_1_0-audit", "failed_1_0-audit+redelivery"]) await cluster.store(name, "");
    const attempt = new Attempt({ ...offer, setAsideAtMs: 5 }, 0, records);
    attempt.isFinished = true;
    expect([await finish(attempt.end(false)), cluster.records()]).toEqual(["done", []]);
  });

  it("that has succeeded is done although its record can't be removed, and gets no later record", async () => {
    const { cluster, records } = await parts();
    cluster.fail(/^delete/);
    const attempt = new Attempt(offer, 1, records);
    attempt.isFinished = true;
    expect([await finish(attempt.end(false)), await finish(attempt.recordRunning())]).toEqual(["done", false]);
  });
});

describe("the attempts of a replica", () => {
  async function replica() {
    const all = await parts();
    return {
      ...all,
      attempts: new Attempts<string>({ ...all.waiting, records: all.records, isShared: true, onNotice: vi.fn() }),
    };
  }

  it.each([
    ["running", runningMaxMs - 1, { waitMs: 2_000, hasCrashed: false }, "running"],
    ["running", runningMaxMs, { waitMs: 6_000, hasCrashed: true }, "failed"],
    ["failed", 0, { waitMs: 16_000, hasCrashed: false }, "failed"],
    ["failed", 20_000, { waitMs: 0, hasCrashed: false }, "failed"],
  ] as const)(
    "a fifth attempt that is %s since %i ms gives %j, and is listed as %s",
    async (state, ageMs, wanted, listed) => {
      const { attempts, cluster } = await replica();
      const record = { state, attempts: 5, atMs: startMs, changedAtMs: startMs - ageMs };
      const consumer = {
        name: "failed_1_0-audit",
        stream_name: "BATON_AUDIT",
        config: { description: JSON.stringify(record) },
      };
      expect(failedEventsOf([consumer as never], "audit", { sequence: 0 })).toMatchObject([{ state: listed }]);
      expect([await finish(attempts.stateAfter("failed", place, record)), cluster.server.requests]).toEqual([
        { attempts: 5, ...wanted },
        [],
      ]);
    },
  );

  it("an event without a record is due, and a batch's record is none of its first event", async () => {
    const { attempts, cluster } = await replica();
    await cluster.store("batch_1_0-audit", "");
    await finish(attempts.refresh());
    const later = { ...offer, place: { ...place, sequence: 2 } };
    expect([attempts.isRecorded(offer), attempts.isRecorded(later)]).toEqual([false, false]);
    expect(await finish(attempts.retryState(offer))).toEqual({ attempts: 0, waitMs: 0, hasCrashed: false });
  });

  it("a slow attempt has one write under way while NATS is silent", async () => {
    const { attempts, memory, cluster } = await replica();
    const onSlow = vi.fn();
    attempts.begin(offer, 0, onSlow);
    memory.freeze();
    await pass(20_500);
    memory.thaw();
    await pass(100);
    expect([cluster.count(/^update/), onSlow.mock.calls.length]).toEqual([1, 1]);
  });
});

it("the records of a stream that does not exist are an error", async () => {
  const { cluster, records } = await parts();
  expect(await finish(records.remove({ ...place, kind: "failed" }))).toBe(false);
  cluster.server.streams.clear();
  await expect(finish(records.list())).rejects.toMatchObject({ api_error: { err_code: apiCodes.streamNotFound } });
  cluster.fail(/^names/, 1, () => Object.assign(new Error("a bug"), { code: ErrorCode.PermissionsViolation }));
  await expect(finish(records.list())).rejects.toThrow("a bug");
});

describe("a position", () => {
  it("can expire, and a start at the oldest or the latest messages can't", () => {
    const stream = { state: { messages: 1, first_seq: 3, last_seq: 3 } } as StreamInfo;
    const cursors = [{ sequence: 1 }, "all", "latest"] as const;
    expect(cursors.map((cursor) => hasExpired(cursor, stream, 0))).toEqual([true, false, false]);
  });

  it("is stored although another replica creates its consumer at the same time, and not if NATS refuses", async () => {
    const { cluster, durable } = await parts();
    const bookmark = new Bookmark(durable, "test", vi.fn());
    cluster.fail(/^add/);
    await expect(finish(bookmark.write({ sequence: 1 }))).rejects.toThrow("TIMEOUT");
    cluster.mend();
    await finish(bookmark.write({ sequence: 1 }));
    const errors = [apiError(apiCodes.consumerNotFound), timeout()];
    cluster.server.fault = () => errors.shift();
    await finish(bookmark.write({ sequence: 2 }));
    expect(cluster.stored("position-audit")["sequence"]).toBe(2);
  });

  it("that is discarded is not written at the end", async () => {
    const { cluster, durable } = await parts();
    const bookmark = new Bookmark(durable, "test", vi.fn());
    await finish(bookmark.writeAhead({ sequence: 1 }, 1, false));
    bookmark.note({ sequence: 2 });
    bookmark.discard();
    await finish(bookmark.finish());
    expect([cluster.stored("position-audit"), vi.getTimerCount()]).toEqual([
      { sequence: 1, subject: "test", crashes: 1 },
      0,
    ]);
  });
});

describe("a lock", () => {
  async function locks() {
    const all = await parts();
    const notices: string[] = [];
    const lockOf = (inbox: string) => new ReaderLock({ ...all, inbox, onNotice: (text) => notices.push(text) });
    return { ...all, lockOf, notices };
  }

  it.each([
    [300, 0],
    [800, 2],
  ])(
    "that is released after %i ms gives the waiting process %i notices, and nothing is left",
    async (heldMs, count) => {
      const { lockOf, waiting, notices } = await locks();
      const first = await finish(lockOf("one").acquire(waiting));
      const second = lockOf("two").acquire(waiting);
      await pass(heldMs);
      first[Symbol.dispose]();
      (await finish(second))[Symbol.dispose]();
      expect([notices.length, getEventListeners(waiting.signal, "abort"), vi.getTimerCount()]).toEqual([count, [], 0]);
    },
  );

  it("is not free while NATS does not answer, and an abort is thrown", async () => {
    const { cluster, lockOf, stop } = await locks();
    cluster.fail(/lock/, 1);
    expect(await finish(lockOf("one").acquireIfFree(stop.signal))).toBeUndefined();
    const aborted = lockOf("one").acquireIfFree(stop.signal);
    stop.abort(new Error("stopped"));
    await expect(aborted).rejects.toThrow("stopped");
    expect(cluster.server.subscriptions.size).toBe(0);
  });

  it("that a process has held and released goes to the next one at once, and stays with a holder that renews it late", async () => {
    const { cluster, lockOf, stop } = await locks();
    const [one, two] = [lockOf("one"), lockOf("two")];
    (await finish(one.acquireIfFree(stop.signal)))?.[Symbol.dispose]();
    const held = await finish(two.acquireIfFree(stop.signal));
    cluster.fail(/^update lock/);
    await pass(60_000);
    expect([held?.lost.aborted, cluster.count(/^delete/)]).toEqual([false, 0]);
  });
});

describe("patience with NATS", () => {
  const missing = apiError(apiCodes.streamNotFound);

  it.each([
    ["has begun and has no end", { follow: true, isOptional: true }, true, timeout(), "for ever"],
    ["has not begun", { follow: true, isOptional: false }, false, timeout(), 30_000],
    ["has an end", { follow: false, isOptional: false }, true, timeout(), 30_000],
    ["lacks a stream that may be off", { follow: true, isOptional: true }, true, missing, 30_000],
    ["lacks another stream", { follow: true, isOptional: false }, true, missing, "for ever"],
  ])("a subscription that %s", async (_name, options, hasBegun, error, wanted) => {
    simulateTime();
    const patience = new Patience({ ...options, signal: new AbortController().signal });
    const waitedMs = async (): Promise<unknown> => {
      const beginMs = performance.now();
      while (performance.now() - beginMs < 60_000)
        if (await finish(patience.outlast(error)).catch(() => true)) return performance.now() - beginMs;
      return "for ever";
    };
    if (hasBegun) {
      await finish(patience.outlast(error));
      patience.noteSuccess();
    }
    expect(await waitedMs()).toBe(wanted);
  });

  it("a reload lasts 3 s, and shows only in errors of NATS", async () => {
    simulateTime();
    await expect(finish(despiteReload(() => Promise.reject(timeout())))).rejects.toThrow("TIMEOUT");
    expect(performance.now()).toBe(3_000);
    const errors = [NatsError.errorForCode(ErrorCode.AuthorizationViolation), { code: ErrorCode.Timeout }, missing];
    expect(errors.map(mayBeReload)).toEqual([true, false, false]);
  });
});

describe("the steps of a reader", () => {
  async function stepsOf(publish: (cluster: Cluster) => void, more: Partial<Reading>, waitMs = 100): Promise<string[]> {
    const { cluster, durable, waiting } = await parts();
    publish(cluster);
    const storedEnd = cluster.stream.last.seq;
    const reading = {
      ...durable,
      ...waiting,
      subject: "baton.connections.203-0-113-10.>",
      from: "all",
      storedEnd,
    } as const;
    const reader = new StreamReader({
      ...reading,
      until: storedEnd,
      before: undefined,
      mayHaveEvents: undefined,
      ...more,
    });
    const steps: string[] = [];
    void (async () => {
      for await (const { missing, message, position } of reader.steps())
        steps.push(
          missing ? `gap ${missing.sequence}` : `${message ? "message" : "pass"} ${position?.sequence ?? "none"}`,
        );
      steps.push("end");
    })();
    await pass(waitMs);
    return steps;
  }

  const mixed = (cluster: Cluster): void => {
    for (const at of [address, otherAddress, address, otherAddress]) cluster.publishAt(at, "a");
  };

  it("of a search have the messages that may match, and the last of each fetch", async () => {
    const publish = (cluster: Cluster) => cluster.publish(...numbered(600).map((id) => [id]));
    const steps = await stepsOf(publish, { mayHaveEvents: ({ seq }) => seq === 7 });
    expect(steps).toEqual(["message 7", "message 512", "message 600", "end"]);
  });

  it.each<[Partial<Reading>, string[]]>([
    [{}, ["message 1", "message 3", "pass 4", "end"]],
    [{ until: 1 }, ["message 1", "end"]],
    [{ until: 2 }, ["message 1", "message 3", "end"]],
    [{ from: { sequence: 3 } }, ["pass 4", "end"]],
    [{ from: { sequence: 4 } }, ["end"]],
    [{ until: undefined }, ["message 1", "message 3", "pass 4", "pass none"]],
  ])("with %j are %j", async (more, steps) => expect(await stepsOf(mixed, more, 11_000)).toEqual(steps));

  it("begin with a gap if the first message expires between the start and the fetch", async () => {
    const publish = (cluster: Cluster): void => {
      cluster.publish("a", "b", "c");
      cluster.server.fault = (request) => void (request.startsWith("fetch") && cluster.stream.expire(1));
    };
    expect(await stepsOf(publish, { from: { since: new Date(5) } })).toEqual([
      "gap 1",
      "message 2",
      "message 3",
      "end",
    ]);
  });
});
