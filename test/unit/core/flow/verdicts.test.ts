import { describe, expect, it } from "vitest";
import type { KnownFlow } from "../../../../src/core/flow/known-flow.ts";
import { type ConntrackRecord, flowStateOfConntrack, type ObservedChange } from "../../../../src/core/flow/observe.ts";
import {
  type EventVerdict,
  isLeftOver,
  isReversed,
  judgeEvent,
  judgeLookup,
  type Lookup,
  needsEntry,
  removesHandshake,
  showsHiddenConnection,
  waitedForAccept,
} from "../../../../src/core/flow/verdicts.ts";
import {
  byIpvs,
  byNat,
  changeTo,
  created,
  entryIn,
  expired,
  flushed,
  knownFlow,
  pickedUp,
  replies,
  requested,
  unanswered,
  unassured,
} from "./kernel-records.ts";

type Flow = KnownFlow | undefined;

const open = knownFlow();
const scanned = knownFlow({ cookie: 1 });
const handshake = knownFlow({ state: "half-open" });
const found = knownFlow({ tracking: "found" });
const partial = knownFlow({ tracking: "partial" });
const nat = knownFlow({ evidence: "entry" });
const natHandshake = knownFlow({ evidence: "entry", state: "half-open" });
const ipvs = knownFlow({ evidence: "ipvs" });

const socket = changeTo("open", { cookie: 1 });
const nextSocket = changeTo("open", { cookie: 2 });
const halfClosed = changeTo("closing", { cookie: 1, isHalfClosed: true });
const timeWait = changeTo("closed", { cookie: 1 });
const request = changeTo("half-open");

const syn = entryIn("SYN_SENT", created, unanswered);
const established = entryIn("ESTABLISHED");
const midstream = entryIn("ESTABLISHED", pickedUp);
const midstreamReset = entryIn("CLOSE", pickedUp);
const translated = entryIn("ESTABLISHED", byNat);

function showing(more: Partial<Lookup>): Lookup {
  return { socket: undefined, entry: undefined, isFromPeer: true, listed: undefined, ...more };
}

describe("the verdict on an event", () => {
  function verdictOn(flow: Flow, record: ConntrackRecord, current?: ObservedChange, ageSeconds = 1): EventVerdict {
    return judgeEvent(flow, record, flowStateOfConntrack(record) ?? "open", {
      socket: () => current,
      timeouts: () => ({ established: 900, unacknowledged: 300 }),
      nowMs: () => open.openedAtMs + ageSeconds * 1_000,
    });
  }

  it.each<[string, EventVerdict, ConntrackRecord]>([
    ["a SYN", "take", syn],
    ["a handshake's last ACK", "take", established],
    ["an entry that a program has changed", "recheck", entryIn("ESTABLISHED", requested)],
    ["a picked-up entry", "recheck", entryIn("ESTABLISHED", created, pickedUp)],
    ["a FIN", "recheck", entryIn("FIN_WAIT")],
    ["a translated FIN", "take", entryIn("FIN_WAIT", byNat)],
    ["a late translated packet", "recheck", entryIn("ESTABLISHED", created, byIpvs, unanswered)],
    ["a translated entry without a state", "recheck", entryIn(undefined, byNat)],
    ["an expiry", "ignore", entryIn("ESTABLISHED", expired)],
    ["a reset", "take", entryIn("CLOSE")],
    ["a reset of a picked-up entry", "take-and-recheck", midstreamReset],
    ["a close of a picked-up entry", "take", entryIn("TIME_WAIT", pickedUp)],
    ["a cut of a picked-up entry", "take", entryIn("CLOSE", pickedUp, requested)],
    ["a translated reset of a picked-up entry", "take", entryIn("CLOSE", pickedUp, byNat)],
  ])("without a flow: %s gets %s", (_, verdict, record) => {
    expect(verdictOn(undefined, record)).toBe(verdict);
  });

  it.each<[string, EventVerdict, Flow, ConntrackRecord, ObservedChange?]>([
    ["the last ACK of its handshake", "take", handshake, established],
    ["a SYN before any socket was seen", "replace", open, { ...syn, atMs: 999 }, socket],
    ["a SYN from before its listing", "ignore", found, { ...syn, atMs: 999 }],
    ["a SYN since its listing", "replace", found, { ...syn, atMs: 1_000 }],
    ["a SYN without a time", "replace", found, syn],
    ["a SYN while its socket lives", "ignore", scanned, syn, socket],
    ["a SYN after its socket has gone", "replace", scanned, syn],
    ["a SYN during TIME_WAIT", "replace", scanned, syn, timeWait],
    ["the handshake of another socket", "replace", scanned, established, nextSocket],
    ["a FIN", "take", open, entryIn("FIN_WAIT")],
    ["a FIN after a flush", "take-and-recheck", partial, entryIn("FIN_WAIT")],
    ["a FIN of a picked-up entry", "take-and-recheck", open, entryIn("FIN_WAIT", pickedUp)],
    ["a translated FIN of a picked-up entry", "take", nat, entryIn("FIN_WAIT", pickedUp, byNat)],
    ["a new entry", "recheck", open, entryIn("ESTABLISHED", created)],
    ["an entry that a program has created", "ignore", open, entryIn("ESTABLISHED", created, requested)],
    ["traffic", "ignore", open, entryIn(undefined)],
    ["traffic during its handshake", "recheck", handshake, entryIn(undefined)],
    ["a reset", "take", scanned, entryIn("CLOSE")],
    ["a reset that its socket outlasts", "recheck-end", scanned, entryIn("CLOSE"), socket],
    ["a reset that some socket outlasts", "recheck-end", open, entryIn("CLOSE"), socket],
    ["a reset before the next socket", "take", scanned, entryIn("CLOSE"), nextSocket],
    ["a reset before the next handshake", "take", open, entryIn("CLOSE"), request],
    ["a reset of its handshake", "take", handshake, entryIn("CLOSE"), socket],
    ["a translated reset", "take", nat, entryIn("CLOSE", byNat), socket],
    ["a cut", "take", scanned, entryIn("CLOSE", requested), halfClosed],
    ["a repeated first FIN", "recheck-end", scanned, entryIn("TIME_WAIT"), halfClosed],
    ["the ACK of the second FIN", "take", open, entryIn("TIME_WAIT"), changeTo("closing")],
    ["an expiry", "recheck", open, entryIn("ESTABLISHED", expired)],
    ["an expiry of its handshake", "take", handshake, entryIn("SYN_RECV", expired)],
    ["a flush of its handshake", "recheck", handshake, entryIn("SYN_RECV", flushed)],
    ["a flush of its translated handshake", "take", natHandshake, entryIn("SYN_RECV", flushed, byNat)],
    ["an expiry with direct routing", "ignore", ipvs, entryIn("ESTABLISHED", expired)],
    ["an expiry in IPVS", "take", ipvs, entryIn("ESTABLISHED", expired, byIpvs)],
    ["a flush with IPVS", "lose", ipvs, entryIn("ESTABLISHED", flushed, byIpvs)],
  ])("with a flow: %s gets %s", (_, verdict, flow, record, current = undefined) => {
    expect(verdictOn(flow, record, current)).toBe(verdict);
  });

  it("ends a translated connection by an expiry only if unacknowledged data must be the cause", () => {
    const expiry = { ...translated, ...expired };
    const verdicts = [299, 300, 899, 900].map((seconds) => verdictOn(nat, expiry, undefined, seconds));
    expect(verdicts).toEqual(["lose", "take", "take", "lose"]);
    expect(verdictOn(knownFlow({ evidence: "entry", state: "closing" }), expiry, undefined, 300)).toBe("lose");
  });
});

describe("a hidden handshake", () => {
  it("shows when both ends send through an entry that the host has begun, or through its successor", () => {
    const [out, traffic] = [changeTo("open", { direction: "out" }), entryIn(undefined)];
    expect(showsHiddenConnection(out, traffic, false)).toBe(true);
    expect(showsHiddenConnection({ ...out, direction: "in" }, traffic, true)).toBe(true);
    expect(showsHiddenConnection({ ...out, direction: "in" }, traffic, false)).toBe(false);
    expect(showsHiddenConnection({ ...out, state: "closed" }, traffic, true)).toBe(false);
    expect(showsHiddenConnection(out, established, true)).toBe(false);
    expect(showsHiddenConnection(out, entryIn(undefined, requested), true)).toBe(false);
  });

  it("may be in a removed entry that the host has begun, and that the peer has answered once", () => {
    const out = changeTo("closed", { direction: "out", forgotten: true });
    const removal = entryIn("ESTABLISHED", flushed, unassured);
    expect(removesHandshake(out, removal)).toBe(true);
    expect(removesHandshake({ ...out, forgotten: false }, removal)).toBe(false);
    expect(removesHandshake({ ...out, direction: "in" }, removal)).toBe(false);
    for (const facts of [[expired, unassured], [flushed, unanswered], [flushed]])
      expect(removesHandshake(out, entryIn("ESTABLISHED", ...facts))).toBe(false);
  });
});

describe("the verdict on a look-up", () => {
  it.each<[string, string, Flow, Partial<Lookup>]>([
    ["nothing", "keep", undefined, {}],
    ["an unknown connection", "take", undefined, { socket, listed: socket }],
    ["an unknown socket in TIME_WAIT", "keep", undefined, { socket: timeWait, listed: timeWait }],
    ["a socket that is no flow", "dismiss", undefined, { socket }],
    ["a live socket", "take", open, { socket }],
    ["TIME_WAIT", "end", open, { socket: timeWait }],
    ["a client that is not accepted yet", "wait", open, { socket: request }],
    ["the next handshake", "end", scanned, { socket: request }],
    ["a socket that has gone", "end", scanned, {}],
    ["a reset before the first socket", "end", open, { entry: entryIn("CLOSE") }],
    ["a translated flow without an entry", "lose", nat, {}],
    ["a translated flow whose entry is not translated", "lose", nat, { entry: midstream }],
    ["a translated handshake without an entry", "end", natHandshake, {}],
    ["a translated reset", "end", nat, { entry: entryIn("CLOSE", byNat) }],
    ["a translated connection", "keep", nat, { entry: translated, listed: socket }],
    ["a completed translated handshake", "take", natHandshake, { entry: translated, listed: socket }],
    ["a translated entry that is no flow", "keep", natHandshake, { entry: translated }],
    [
      "an unfinished translated handshake",
      "keep",
      natHandshake,
      { entry: entryIn("SYN_RECV", byIpvs, unassured), listed: request },
    ],
  ])("%s gets %s", (_, kind, flow, shown) => {
    expect(judgeLookup(flow, showing(shown), open.openedAtMs)).toEqual(
      kind === "take" ? { kind, change: socket } : { kind },
    );
  });

  it.each<[number, string, KnownFlow, Partial<Lookup>]>([
    [20, "an unanswered SYN", handshake, { entry: syn }],
    [130, "an answered SYN", handshake, { entry: entryIn("SYN_RECV", unassured) }],
    [0, "a handshake without an entry", handshake, {}],
    [20, "a flushed handshake", knownFlow({ state: "half-open", tracking: "partial" }), {}],
    [20, "a client without an entry", open, {}],
    [0, "an outbound connection", knownFlow({ direction: "out" }), {}],
    [130, "a client that repeats its data after a flush", partial, { entry: { ...midstream, ...unanswered } }],
    [0, "a server that has answered after a flush", partial, { entry: midstream }],
    [0, "a server that has sent after a flush", partial, { entry: { ...midstream, ...unanswered }, isFromPeer: false }],
    [130, "a server that has sent only its SYN-ACK", open, { entry: entryIn("ESTABLISHED", replies(1)) }],
    [0, "a server that has sent more", open, { entry: entryIn("ESTABLISHED", replies(2)) }],
    [20, "an entry that may have counted another connection", partial, { entry: entryIn("ESTABLISHED", replies(2)) }],
    [130, "a client with unacknowledged data", open, { entry: { ...established, unacknowledged: "original" } }],
    [20, "a silent client", open, { entry: established }],
  ])("waits %i s for the first socket of %s", (seconds, _, flow, shown) => {
    const kindAfter = (ms: number): string => judgeLookup(flow, showing(shown), flow.openedAtMs + ms).kind;
    if (seconds > 0) expect(kindAfter(seconds * 1_000 - 1)).toBe("wait");
    expect(kindAfter(seconds * 1_000)).toBe("end");
  });

  it("needs no entry for a live socket whose entry is undisturbed", () => {
    expect([open, partial, nat, undefined].map((flow) => needsEntry(flow, socket))).toEqual([false, true, true, true]);
    expect([needsEntry(open, timeWait), needsEntry(open, undefined)]).toEqual([true, true]);
  });
});

it.each<["removes" | "reverses" | "leaves", string, Flow, Partial<Lookup>]>([
  ["leaves", "is gone", scanned, { isFromPeer: false }],
  ["removes", "was picked up, after the flow's end", scanned, { entry: midstream }],
  ["removes", "a late packet has created", undefined, { entry: midstream, socket: timeWait }],
  ["removes", "may report no events", found, { entry: established, socket: timeWait }],
  ["leaves", "has seen the handshake", scanned, { entry: established, isFromPeer: false }],
  ["leaves", "has neither a flow nor a socket", undefined, { entry: midstream, isFromPeer: false }],
  ["leaves", "began with the client's packet", scanned, { entry: midstream, socket }],
  ["reverses", "began with the server's packet", scanned, { entry: midstream, socket, isFromPeer: false }],
  ["leaves", "is outbound", knownFlow({ direction: "out" }), { entry: midstream, socket, isFromPeer: false }],
  ["leaves", "has seen a FIN", scanned, { entry: entryIn("FIN_WAIT", pickedUp), socket, isFromPeer: false }],
  ["leaves", "is translated", scanned, { entry: { ...midstream, ...byNat }, isFromPeer: false }],
  ["removes", "began at the host and was reset", undefined, { entry: midstreamReset, isFromPeer: false }],
  ["reverses", "has accepted a stray reset", scanned, { entry: midstreamReset, socket, isFromPeer: false }],
  ["leaves", "began at the peer and was reset", scanned, { entry: midstreamReset }],
  ["leaves", "has seen both FINs", scanned, { entry: entryIn("TIME_WAIT", pickedUp), isFromPeer: false }],
])("the agent %s an entry that %s", (action, _, flow, shown) => {
  const lookup = showing(shown);
  expect(isLeftOver(flow, lookup, judgeLookup(flow, lookup, open.openedAtMs))).toBe(action === "removes");
  expect(isReversed(flow, lookup)).toBe(action === "reverses");
});

it.each<[string, boolean, Flow, ConntrackRecord | undefined]>([
  ["no entry", false, handshake, undefined],
  ["a translated entry", false, handshake, translated],
  ["an unfinished handshake", false, handshake, syn],
  ["an entry that is not assured yet", true, handshake, entryIn("ESTABLISHED", unassured)],
  ["an end since the listing", true, handshake, entryIn("CLOSE")],
  ["no answer but the SYN-ACK", true, undefined, entryIn("ESTABLISHED", replies(1))],
  ["further answers", false, undefined, entryIn("ESTABLISHED", replies(2))],
])("a connection with %s may have waited for a full accept queue: %s", (_, expected, listed, entry) => {
  expect(waitedForAccept(listed, 1_000, showing({ entry }), 2_000)).toBe(expected);
});
