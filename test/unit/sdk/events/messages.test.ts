/** How the messages of each stream become events, and how an error becomes a reason. */
import { describe, expect, it } from "vitest";
import { BatchExcerpt } from "../../../../src/sdk/events/batch-excerpt.ts";
import { connectionTopic } from "../../../../src/sdk/events/connection-topic.ts";
import type { StreamMessage } from "../../../../src/sdk/events/position.ts";
import { reasonCharactersMax, reasonText } from "../../../../src/sdk/events/reason.ts";
import { offersOf } from "../../../../src/sdk/events/received.ts";
import { auditTopic, clusterTopic, flowTopic } from "../../../../src/sdk/events/topics.ts";
import { Cluster, finish, opened, otherAddress, pass } from "./cluster.ts";
import { contentOf } from "./memory-jetstream.ts";

function stored(content: unknown, subject = "baton.connections.203-0-113-10.vm-a"): StreamMessage {
  const text = typeof content === "string" ? content : JSON.stringify(content);
  return { ...contentOf({ seq: 7, subject, text, atMs: 5_000 }), info: { timestampNanos: 5e9 } } as StreamMessage;
}

describe("a batch of connection events", () => {
  const time = "1970-01-01T00:00:05.000Z";
  const unreadable = { event: "gap", id: "unreadable-5000-7", cause: "unreadable", at: time, from: time, to: time };

  it.each([
    ["an event of a later version is skipped", { events: [{ event: "paused" }, opened("a")] }, [opened("a")]],
    [
      "invalid events become a gap",
      { events: [null, { event: 5 }, { event: "closed" }, opened("a")] },
      [opened("a"), { ...unreadable, count: 3 }],
    ],
    ["another subject's event becomes a gap", { events: [opened("a", otherAddress)] }, [{ ...unreadable, count: 1 }]],
    ["a text that is no JSON becomes a gap", "{", [unreadable]],
    ["an object without a list becomes a gap", { events: "none" }, [unreadable]],
  ])("%s", (_name, content, events) => expect(connectionTopic().eventsOf(stored(content))).toStrictEqual(events));

  it("has no gap that ends before it begins", () => {
    const gap = connectionTopic().gapOf?.({ cause: "expired", sequence: 1, fromMs: 5_000, toMs: 4_000 });
    expect(gap).toMatchObject({ from: time, to: time });
  });
});

describe("a search", () => {
  const gap = { event: "gap", id: "g" };
  const batch = (...events: object[]): Buffer => Buffer.from(`  ${JSON.stringify({ events })}`).subarray(2);

  it.each([[['"id":"ä"']], [['"id":"ä"', "a.b", "(x"]]])("for %j cuts out those events and the gaps", (texts) => {
    const excerpt = new BatchExcerpt(texts);
    const [wanted, other] = [opened("ä"), opened("axb")];
    for (const [events, found] of [
      [[wanted, other], [wanted]],
      [[other, wanted], [wanted]],
      [
        [other, gap, wanted, wanted, other],
        [gap, wanted, wanted],
      ],
      [[gap], [gap]],
      [[other], []],
    ] satisfies [object[], object[]][]) {
      expect(JSON.parse(excerpt.of(batch(...events)))).toEqual({ events: found });
      expect(excerpt.mayHaveEvents(batch(...events))).toBe(found.length > 0);
    }
  });

  it("yields an event once if it has the text twice, or at its start", () => {
    for (const text of ['"a"', '{"event":"opened"'])
      expect(JSON.parse(new BatchExcerpt([text]).of(batch(opened("a"), opened("a"))))).toEqual({
        events: [opened("a"), opened("a")],
      });
  });

  it.each([
    '{"events": [{"event":"opened"}]}',
    '{"events":[{"event":"opened"}],"more":1}',
    '["events":[{"event":"a"}]}',
  ])("leaves %s whole, which no agent has written", (text) => {
    const excerpt = new BatchExcerpt(["wanted"]);
    expect([excerpt.mayHaveEvents(Buffer.from(text)), excerpt.of(Buffer.from(text))]).toEqual([true, text]);
  });
});

describe("the other streams", () => {
  it("skip an action under another action's subject, and an unknown event of the cluster", () => {
    const action = { action: "refused", at: "2026-01-31T12:00:00.000Z", by: "ann" };
    expect(["refused", "drain"].map((name) => auditTopic.eventsOf(stored(action, `baton.audit.${name}`)))).toEqual([
      [action],
      [],
    ]);
    const event = { event: "members", at: action.at, term: 1, by: "vm-a", members: [] };
    expect(["members", "later"].map((name) => clusterTopic.eventsOf(stored(event, `baton.cluster.${name}`)))).toEqual([
      [event],
      [],
    ]);
  });

  it("refuse a batch of flows that is not valid", () => {
    expect(() => flowTopic().eventsOf(stored("no batch"))).toThrow(/^(?!Cannot read)/);
  });

  it("name the cause of an invalid message, whatever its decoder throws", () => {
    const eventsOf = (): never => {
      throw "too short";
    };
    const [offer] = offersOf({ ...auditTopic, eventsOf }, stored(""));
    expect(offer?.content).toMatchObject({ invalid: { message: "message 7 of BATON_AUDIT is not valid: too short" } });
  });

  it("are selected by a remap's id or a shard", async () => {
    const cluster = new Cluster();
    const { events } = cluster;
    const loops = [events.remaps({ id: "r1" }), events.cluster(), events.flows({ shard: 3 }), events.flows()].map(
      (one) => one.next(),
    );
    await pass(100);
    const consumers = [...cluster.server.streams.values()].flatMap((stream) => [...stream.consumers.values()]);
    expect(consumers.map(({ config }) => config.filter_subject)).toEqual([
      "baton.remaps.r1",
      "baton.cluster.*",
      "baton.flows.3",
      "baton.flows.*",
    ]);
    await events.close();
    await finish(Promise.all(loops));
  });
});

describe("a reason", () => {
  const refused = (address: string) =>
    Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: "ECONNREFUSED" });
  const circular = new Error("one");
  circular.cause = new Error("two", { cause: circular });

  it.each([
    [undefined, undefined],
    [null, "null"],
    [404, "404"],
    ["no\r\n\u001bway \ud800", "no way "],
    [
      new TypeError("fetch failed", { cause: refused("::1") }),
      "TypeError: fetch failed; caused by Error: connect ECONNREFUSED ::1",
    ],
    [
      Object.assign(new AggregateError([refused("::1"), refused("127.0.0.1"), refused("::1")]), {
        code: "ECONNREFUSED",
      }),
      "AggregateError (ECONNREFUSED); caused by Error: connect ECONNREFUSED ::1; caused by Error: connect ECONNREFUSED 127.0.0.1",
    ],
    [
      new Error("outer", { cause: new Error("middle", { cause: "inner" }) }),
      "Error: outer; caused by Error: middle; caused by inner",
    ],
    [new Error("alone", { cause: null }), "Error: alone"],
    [circular, "Error: one; caused by Error: two"],
    [{ message: "duplicate key", code: "23505", errors: "none" }, "duplicate key (23505)"],
    [{ status: 500, code: 7 }, "{ status: 500, code: 7 }"],
    [Object.assign(Object.create(null), { message: "bare" }), "bare"],
    [{ toString: () => JSON.parse("{") }, "a value that has no text"],
  ])("number %# names the error and its causes in one line", (reason, text) => expect(reasonText(reason)).toBe(text));

  it("names six of a million errors, and of an endless chain", () => {
    const endless = (depth: number): object => ({
      message: depth,
      get cause() {
        return endless(depth + 1);
      },
    });
    expect(reasonText(endless(1))?.split("; caused by ")).toEqual(["1", "2", "3", "4", "5", "6"]);
    expect(reasonText({ message: "all", errors: Array.from({ length: 1e6 }, (_, index) => index) })).toMatch(
      /^all; .* by 4$/,
    );
  });

  it("shortens a long message, and not its cause", () => {
    const text = reasonText(new Error("x".repeat(10_000), { cause: refused("::1") }));
    expect([text?.length, text]).toEqual([
      reasonCharactersMax,
      expect.stringMatching(/x; caused by Error: connect ECONNREFUSED ::1$/),
    ]);
    expect(reasonText(`x${"😀".repeat(500)}`)).toBe(`x${"😀".repeat(reasonCharactersMax / 2 - 1)}`);
  });
});
