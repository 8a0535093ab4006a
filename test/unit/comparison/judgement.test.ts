import { expect, test } from "vitest";
import { type Figures, type GroupFigures, judge, type Terms } from "../../comparison/judgement.ts";

const well: Figures = { waitMs: 5, breaks: 0, earlierBreaks: 0, failures: 0, isKept: false, isAtStandby: false };

/** Each pair has a second client, which is well. */
function broken(
  control: Partial<Figures>,
  subject: Partial<Figures>,
  terms: Terms = {},
  more: Partial<GroupFigures> = {},
): string[] {
  const clients = { control: [{ ...well, ...control }, well], subject: [well, { ...well, ...subject }] };
  return judge([{ name: "web", kind: "tcp", mayLetGo: false, ...clients, ...more }], terms).map(({ rule }) => rule);
}

test("a client may wait 4 s longer than in the control, and no more", () => {
  expect(broken({ waitMs: 1_000 }, { waitMs: 5_000 })).toEqual([]);
  expect(broken({ waitMs: 1_000 }, { waitMs: 5_001 })).toEqual(["waited"]);
});

test("a later move by keepalived excuses at most 1 s", () => {
  expect(broken({}, { waitMs: 4_500 }, { lagMs: 600 })).toEqual([]);
  expect(broken({}, { waitMs: 5_100 }, { lagMs: 9_000 })).toEqual(["waited"]);
  expect(broken({}, { waitMs: 4_500 }, { lagMs: 600 }, { kind: "pooled" })).toEqual(["waited"]);
});

test("only a kept connection may wait for a silent old holder, and only TCP for a retransmission", () => {
  const death = { silenceMs: 15_000 };
  expect(broken({}, { waitMs: 27_000, isKept: true }, death)).toEqual([]);
  expect(broken({}, { waitMs: 31_000, isKept: true }, death)).toEqual(["waited"]);
  expect(broken({}, { waitMs: 16_000, isKept: true }, death, { kind: "udp" })).toEqual([]);
  expect(broken({}, { waitMs: 20_000, isKept: true }, death, { kind: "udp" })).toEqual(["waited"]);
  expect(broken({}, { waitMs: 5_000 }, death)).toEqual(["waited"]);
  expect(broken({}, { waitMs: 5_000, isKept: true })).toEqual(["waited"]);
});

test("a connection may break only if the control's breaks, hangs or has broken before", () => {
  expect(broken({}, { breaks: 1 })).toEqual(["broke"]);
  expect(broken({ earlierBreaks: 1 }, { breaks: 1, earlierBreaks: 1 })).toEqual(["broke"]);
  for (const control of [{ breaks: 1 }, { waitMs: 5_000 }, { earlierBreaks: 1 }])
    expect(broken(control, { breaks: 1 })).toEqual([]);
});

test("an operator's cut excuses only the connection that a client had at the holder", () => {
  const cut = { operatorMs: 15_000 };
  expect(broken({}, { breaks: 1 }, cut)).toEqual([]);
  expect(broken({}, { breaks: 2 }, cut)).toEqual(["broke"]);
  expect(broken({}, { breaks: 1, isAtStandby: true }, cut)).toEqual(["broke"]);
});

test("a baton that does nothing fails a planned move, unless the set-up lets it", () => {
  for (const lost of [{ breaks: 1 }, { waitMs: 15_000 }]) {
    expect(broken(lost, lost, { keeps: "all" })).toEqual(["not-kept"]);
    expect(broken(lost, lost, { keeps: "tcp" })).toEqual(["not-kept"]);
    expect(broken(lost, lost, { keeps: "tcp" }, { kind: "udp" })).toEqual([]);
    expect(broken(lost, lost, { keeps: "all" }, { mayLetGo: true })).toEqual([]);
  }
});

test("new flows never wait for a dead peer, and for at most 4 s in a move", () => {
  const group = { kind: "new-udp" } as const;
  expect(broken({}, { failures: 4 }, { silenceMs: 15_000 }, group)).toEqual(["new-flows"]);
  expect(broken({ failures: 5 }, { failures: 25 }, { moves: true }, group)).toEqual([]);
  expect(broken({ failures: 5 }, { failures: 26 }, { moves: true }, group)).toEqual(["new-flows"]);
});
