import { expect, it } from "vitest";
import type { LiveFlowState } from "../../../../src/core/flow/flow.ts";
import { endAfter, type FlowEnd, provesConnection, shownDirection } from "../../../../src/core/flow/lifecycle.ts";
import type { ConntrackRecord, ObservedChange } from "../../../../src/core/flow/observe.ts";
import {
  byNat,
  changeTo,
  entryIn,
  expired,
  flushed,
  key,
  pickedUp,
  requested,
  udp,
  unanswered,
  unassured,
} from "./kernel-records.ts";

it.each<[string, boolean, LiveFlowState | undefined, ObservedChange, ConntrackRecord?]>([
  ["a SYN at a used entry", false, "half-open", changeTo("half-open"), entryIn("SYN_SENT")],
  ["a handshake's last ACK", true, undefined, changeTo("open"), entryIn("ESTABLISHED")],
  ["one late packet", false, undefined, changeTo("open"), entryIn("ESTABLISHED", unanswered)],
  ["a FIN after a SYN", true, "half-open", changeTo("closing"), entryIn("FIN_WAIT", unassured)],
  ["a close after a SYN", true, "half-open", changeTo("closed"), entryIn("TIME_WAIT", unassured)],
  ["a FIN alone", false, undefined, changeTo("closing"), entryIn("FIN_WAIT")],
  ["a refusal", false, "half-open", changeTo("closed"), entryIn("CLOSE", unassured)],
  ["a reset after a wrong ACK", false, "half-open", changeTo("closed"), entryIn("CLOSE", { lacksLastAck: true })],
  ["an answered datagram", true, undefined, changeTo("open"), entryIn(undefined, udp, unassured)],
  ["an open socket", true, undefined, changeTo("open")],
  ["a socket with one FIN", true, undefined, changeTo("closing", { isHalfClosed: true })],
  ["a socket with both FINs", false, undefined, changeTo("closing")],
  ["a socket with both FINs after a SYN", true, "half-open", changeTo("closing")],
  ["a handshake that has vanished", false, "half-open", changeTo("closed")],
])("%s proves a connection: %s", (_, expected, before, change, record = undefined) => {
  expect(provesConnection(before, change, record)).toBe(expected);
});

it.each<[string, string[], Partial<ObservedChange>, ConntrackRecord?]>([
  ["a listed handshake", ["in", "out"], { state: "half-open" }],
  ["a listed UDP flow", ["in", "out"], { key: { ...key, protocol: "udp" } }],
  ["a listed entry", ["in"], {}],
  ["an entry with a handshake", ["in", "out"], {}, entryIn("ESTABLISHED")],
  ["a picked-up entry", [], {}, entryIn("ESTABLISHED", pickedUp)],
  ["a translated picked-up entry", ["in"], {}, entryIn("ESTABLISHED", pickedUp, byNat)],
  ["a program's entry", [], {}, entryIn("ESTABLISHED", requested)],
  ["an event without a state", [], {}, entryIn(undefined)],
])("%s can show the directions %j", (_, expected, more, record = undefined) => {
  const changes = (["in", "out"] as const).map((direction) => changeTo("open", { ...more, direction }));
  expect(changes.flatMap((change) => shownDirection(change, record) ?? [])).toEqual(expected);
});

it.each<[string, FlowEnd, LiveFlowState, ConntrackRecord]>([
  ["both FINs", "closed", "closing", entryIn("TIME_WAIT", pickedUp)],
  ["a program's change", "cut", "open", entryIn("CLOSE", requested)],
  ["a reset", "reset", "open", entryIn("CLOSE", pickedUp)],
  ["a FIN and a reset", "reset", "closing", entryIn("CLOSE")],
  ["a FIN and a reset of a picked-up entry", "unknown", "closing", entryIn("CLOSE", pickedUp)],
  ["a FIN and a reset of an unanswered entry", "unknown", "closing", entryIn("CLOSE", unanswered)],
  ["a flush", "unknown", "open", entryIn("ESTABLISHED", flushed)],
  ["an eviction", "unknown", "open", entryIn("ESTABLISHED", expired, { timeoutSeconds: 1 })],
  ["an expiry", "timed-out", "open", entryIn("ESTABLISHED", expired)],
])("after %s the end is %s", (_, end, before, record) => {
  expect(endAfter(before, record)).toBe(end);
});
