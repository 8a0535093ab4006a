import { expect, it } from "vitest";
import {
  type Changes,
  type ContainerHints,
  changesInContainer,
  changesOfSocket,
  type Queues,
  type SocketProgress,
  unreadDataOf,
} from "../../../../src/core/flow/signs.ts";

const nothing = { isServed: false, advances: false, repeats: false };
const empty = { unreadBytes: 0, unsentBytes: 0, unanswered: 0 };
const socket = { ...empty, cookie: 1n, bytes: 10n, segments: 5, dataSegments: 2, dataAgoMs: 70 };
const quiet = { sends: false, getsRepeats: false, isRecent: false, silentMs: 900 };
const busy = { sends: true, isRecent: true };

it("a first sample shows only when the client has last sent", () => {
  expect(changesOfSocket(undefined, socket)).toEqual({ ...nothing, sentAgoMs: 70 });
  expect(changesInContainer(undefined, empty, quiet)).toEqual({ ...nothing, sentAgoMs: 900 });
});

it("the client's FIN is no unread data", () => {
  const states = [undefined, "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT"];
  expect(states.map((state) => unreadDataOf({ state, unreadBytes: 3 }))).toEqual([3, 3, 3, 2]);
  expect(unreadDataOf({ state: "CLOSE_WAIT", unreadBytes: 0 })).toBe(0);
});

it.each<[string, Partial<SocketProgress>, Partial<Changes>]>([
  ["nothing", {}, {}],
  ["data that the server has read", { bytes: 11n, dataSegments: 3 }, { isServed: true, advances: true }],
  ["data that waits", { bytes: 11n, unreadBytes: 1 }, { advances: true }],
  ["an acknowledgement", { bytes: 14n, unsentBytes: 0 }, { advances: true }],
  ["a write", { unsentBytes: 5 }, { isServed: true }],
  ["repeated data", { segments: 6, dataSegments: 3 }, { repeats: true, sentAgoMs: 0 }],
])("two samples of a socket show %s", (_, now, expected) => {
  const before = { ...socket, unsentBytes: 4 };
  expect(changesOfSocket(before, { ...before, ...now })).toEqual({ ...nothing, sentAgoMs: 70, ...expected });
});

it("a probe of a closed window is no repeated data", () => {
  const full = { ...socket, unreadBytes: 90_000 };
  expect(changesOfSocket(full, { ...full, dataSegments: 3 }).repeats).toBe(false);
});

it.each<[string, Partial<Queues>, Partial<Queues>, Partial<ContainerHints>, Partial<Changes>]>([
  ["nothing if only other connections are busy", {}, {}, { sends: true, getsRepeats: true }, {}],
  ["a read", { unreadBytes: 2 }, { unreadBytes: 1 }, {}, { isServed: true }],
  ["a write", {}, { unsentBytes: 1 }, {}, { isServed: true }],
  ["an acknowledgement", { unsentBytes: 1 }, { unsentBytes: 0 }, {}, { advances: true }],
  ["an exchange", {}, {}, busy, { isServed: true, advances: true }],
  ["data that waits", {}, { unreadBytes: 1 }, busy, { advances: true, sentAgoMs: 0 }],
  ["nothing for a retransmission", {}, { unanswered: 1 }, busy, {}],
  ["repeated data", {}, { unanswered: 1 }, { getsRepeats: true }, { repeats: true }],
  ["a probe of a closed window", { unreadBytes: 60_000 }, {}, { isRecent: true }, { sentAgoMs: 0 }],
  ["no probe of an open window", { unreadBytes: 59_999 }, {}, { isRecent: true }, {}],
  ["no probe without a packet", { unreadBytes: 60_000 }, {}, {}, {}],
])("two samples in a container show %s", (_, before, now, hints, expected) => {
  const changes = changesInContainer({ ...empty, ...before }, { ...empty, ...before, ...now }, { ...quiet, ...hints });
  expect(changes).toEqual({ ...nothing, isGuess: true, ...expected });
});
