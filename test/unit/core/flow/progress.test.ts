import { describe, expect, it } from "vitest";
import { ProgressMeter, type SocketProgress, type TranslatedEntry } from "../../../../src/core/flow/progress.ts";

const timeouts = { established: 1_000, unacknowledged: 300 };
const idle: SocketProgress = { cookie: 1n, unanswered: 0, bytes: 10n, segments: 5, dataSegments: 2, unreadBytes: 0 };
const nothing = { sampled: 1, working: 0, stalled: 0, unheard: 0, unserved: 0 };
const repeating = [1, 2].map((more) => ({ segments: 5 + more, dataSegments: 2 + more }));

describe("the progress of a connection (R20)", () => {
  it.each<[string, readonly Partial<SocketProgress>[], object]>([
    ["without packets is idle", [{}, {}], {}],
    ["with new bytes is working", [{ bytes: 20n }], { working: 1 }],
    ["with one retransmission is not stalled", [{ unanswered: 1 }], {}],
    ["that retransmits and hears nothing is unheard", [{ unanswered: 3 }], { stalled: 1, unheard: 1 }],
    ["that retransmits and gets packets is stalled", [{ unanswered: 3, segments: 6 }], { stalled: 1 }],
    ["whose peer repeats its data is stalled", repeating, { stalled: 1 }],
    ["whose peer has stopped repeating is idle", [...repeating, ...Array(6).fill(repeating[1])], {}],
    ["whose peer probes a closed window is idle", repeating.map((one) => ({ ...one, unreadBytes: 9 })), {}],
  ])("%s", (_name, seconds, expected) => {
    const meter = new ProgressMeter();
    const all = [{}, ...seconds].map((change, i) => meter.note([{ ...idle, ...change }], [], timeouts, i * 1_000));
    expect(all.at(-1)).toEqual({ ...nothing, ...expected });
  });

  it.each<[string, Omit<TranslatedEntry["record"], "id">, object]>([
    ["is idle without packets", { timeoutSeconds: 900 }, {}],
    ["works after a recent packet", { timeoutSeconds: 998 }, { working: 1 }],
    [
      "is unserved if both ends are silent",
      { timeoutSeconds: 298, unacknowledged: "both" },
      { stalled: 1, unserved: 1 },
    ],
    ["works while data is under way", { timeoutSeconds: 299, unacknowledged: "reply" }, { working: 1 }],
    ["stalls if the client is silent", { timeoutSeconds: 297, unacknowledged: "reply" }, { stalled: 1 }],
    ["is unserved if the backend is", { timeoutSeconds: 297, unacknowledged: "original" }, { stalled: 1, unserved: 1 }],
  ])("that is translated %s", (_name, record, expected) => {
    const counts = new ProgressMeter().note([], [{ record: { id: 1, ...record }, peer: "original" }], timeouts, 0);
    expect(counts).toEqual({ ...nothing, ...expected });
  });
});

it.each([
  ["reads nothing", { read: 0, unsentBytes: 0 }, 1],
  ["reads slowly", { read: 1, unsentBytes: 0 }, 0],
  ["waits for a slow reader", { read: 0, unsentBytes: 100 }, 0],
])("counts a socket as unserved only if its server hangs: one that %s", (_, { read, unsentBytes }, unserved) => {
  const meter = new ProgressMeter();
  const counts = [1, 2, 3, 4].map((second) => {
    const socket = { ...idle, bytes: BigInt(10 * second), unreadBytes: (10 - read) * second, unsentBytes };
    return meter.note([socket], [], { established: 0, unacknowledged: 0 }, 1_000 * second);
  });
  expect(counts.map((count) => count.unserved)).toEqual([0, 0, 0, unserved]);
});

it.each<[string, Record<number, Partial<SocketProgress>>, object]>([
  ["works for 2.5 s after new bytes", { 1000: { bytes: 20n }, 3500: { bytes: 20n } }, { working: 1 }],
  ["is idle after that", { 1000: { bytes: 20n }, 3501: { bytes: 20n } }, {}],
  ["is idle after one repetition", { 1000: { dataSegments: 3 } }, {}],
  ["stalls with two repetitions in 8 s", { 8000: { dataSegments: 4 } }, { stalled: 1 }],
  ["is idle with later ones", { 8001: { dataSegments: 4 } }, {}],
  ["stays stalled for 16 repetitions", { 1000: { dataSegments: 4 }, 9000: { dataSegments: 18 } }, { stalled: 1 }],
  ["is idle with more", { 1000: { dataSegments: 19 } }, {}],
  [
    "stays stalled until the next repetition is due",
    { 1000: { dataSegments: 4 }, 4500: { dataSegments: 4 } },
    { stalled: 1 },
  ],
  ["is idle if that is late", { 1000: { dataSegments: 4 }, 4501: { dataSegments: 4 } }, {}],
])("a socket %s", (_, samplesByMs, expected) => {
  const meter = new ProgressMeter();
  const counts = Object.entries({ 0: {}, ...samplesByMs }).map(([ms, sample]) =>
    meter.note([{ ...idle, ...sample }], [], timeouts, 60_000 + Number(ms)),
  );
  expect(counts.at(-1)).toEqual({ ...nothing, ...expected });
});

it("a translated connection stays stalled for one sample after a retransmission, but not after a pause", () => {
  const meter = new ProgressMeter();
  meter.note([], [{ record: { id: 1, timeoutSeconds: 100 }, peer: "original" }], timeouts, 0);
  const stalled = [300, 297, 300, 300].map(
    (timeoutSeconds) =>
      meter.note([], [{ record: { id: 1, timeoutSeconds, unacknowledged: "reply" }, peer: "original" }], timeouts, 0)
        .stalled,
  );
  expect(stalled).toEqual([0, 1, 1, 0]);
});
