import { describe, expect, it } from "vitest";
import { eventSelector, type Selection, searchTexts } from "../../../services/cli/flows/selection.ts";
import { Summariser } from "../../../services/cli/flows/summary.ts";
import { clientArgument, portArgument } from "../../../services/cli/shared-options.ts";
import { type ConnectionEvent, connectionBatch } from "../../../src/core/api/connection-events.ts";
import { batchText, gapText } from "../../../src/core/connections/event-text.ts";
import { BatchExcerpt } from "../../../src/sdk/events/batch-excerpt.ts";
import { eventTexts, storedAddress } from "../../support/stored-events.ts";

const eventsIn = (text: string): ConnectionEvent[] => connectionBatch.parse(JSON.parse(text)).events;
/** As a reader does it. */
const excerptOf = (wanted: readonly string[]) => {
  const excerpt = new BatchExcerpt(wanted);
  return (batch: Buffer): string => (excerpt.mayHaveEvents(batch) ? excerpt.of(batch) : batchText([]));
};
const peers = [
  "10.0.1.7",
  "10.0.1.70",
  "10.0.17.1",
  "11.0.0.1",
  "2001:db8::7",
  "2001:db8:0:1:2::",
  "2001:0:0:1::",
  "::1",
];
const texts = peers.flatMap((peer, index) =>
  [44, 443].flatMap((port) => eventTexts({ peer, port, openedAtMs: 1e12, end: index % 2 ? "reset" : "closed" })),
);
const gap = gapText("vm-a", storedAddress, { cause: "agent-down", fromMs: 1, toMs: 2 });

describe("a search that decodes only a part of each batch", () => {
  const selections: Selection[] = [
    ...peers.flatMap((peer) =>
      Array.from({ length: peer.includes(":") ? 129 : 33 }, (_, bits) => ({
        peer: [clientArgument(`${peer}/${bits}`)],
      })),
    ),
    ...["44", "tcp/443", "40-50"].map((port) => ({ port: [portArgument(port)] })),
    { end: ["reset"] },
    { owner: ["vm-a"] },
  ];

  it("finds what a complete decoding finds, for every length of a network", () => {
    const batch = batchText([gap, ...texts, gap]);
    const all = eventsIn(batch);
    for (const selection of selections) {
      const wanted = searchTexts(selection);
      const expected = all.filter(eventSelector(selection));
      expect(expected.length).toBeGreaterThan(2);
      if (wanted === undefined) continue;
      const found = eventsIn(excerptOf(wanted)(Buffer.from(batch))).filter(eventSelector(selection));
      expect(found, JSON.stringify(selection)).toEqual(expected);
    }
  });

  it.each([1, 8])("finds a single event or gap among %i texts", (count) => {
    const excerpt = excerptOf(peers.slice(0, count).map((peer) => `"peer":"${peer}"`));
    for (const text of [batchText([gap]), batchText(texts.slice(0, 1))]) expect(excerpt(Buffer.from(text))).toBe(text);
  });

  it("decodes only the events of one client", () => {
    const excerpt = excerptOf(searchTexts({ peer: [clientArgument("10.0.1.7")] }) ?? []);
    expect(eventsIn(excerpt(Buffer.from(batchText(texts))))).toHaveLength(4);
  });

  it("leaves a batch whole that is written differently or cut off", () => {
    const excerpt = excerptOf(['"peer":"10.0.1.7"']);
    for (const text of [JSON.stringify(JSON.parse(batchText(texts)), undefined, 1), batchText(texts).slice(0, 900), ""])
      expect(excerpt(Buffer.from(text))).toBe(text);
  });
});

it("a summary keeps a bounded number of groups, whose sums stay exact", () => {
  const summariser = new Summariser("peer", 2);
  for (const event of eventsIn(batchText([...texts, ...texts.slice(0, 2), ...Array(150).fill(gap)])))
    summariser.add(event);
  expect(summariser.summary(0)).toMatchObject({
    groups: [
      ["10.0.1.7", { opened: 3, closed: 3, withoutBytes: 3 }],
      ["10.0.1.70", { opened: 2, closed: 2 }],
    ],
    others: { opened: 12, closed: 12 },
    hasOverflowed: true,
    gaps: { length: 100 },
    gapCount: 150,
  });
});

it("a summary counts outgoing connections by the port that they go to", () => {
  const summariser = new Summariser("port");
  for (const port of [45_000, 45_001]) {
    const [event] = eventsIn(batchText(eventTexts({ peer: "10.0.1.7", port, peerPort: 5_432, openedAtMs: 1e12 })));
    if (event?.event === "opened") summariser.add({ ...event, direction: "out" });
  }
  expect(summariser.summary(0).groups).toMatchObject([["out:tcp/5432", { opened: 2 }]]);
});
