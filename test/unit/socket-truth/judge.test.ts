import { describe, expect, it } from "vitest";
import { judge } from "../../system/socket-truth/judge/judge.ts";
import type { Closed, Event, Gap, Listing, Opened } from "../../system/socket-truth/judge/reports.ts";
import { emptyLog, type Log, type LoggedConnection, type Period } from "../../system/socket-truth/truth/log.ts";

const key = { address: "203.0.113.10", port: 80, peer: "198.51.100.2", peerPort: 20_000 };
const time = (seconds: number): string => new Date(seconds * 1_000).toISOString();
const period = (from: number, to = from): Period => [from * 1_000, to * 1_000];

function connection(from: number, to: number, more: Partial<LoggedConnection> = {}): LoggedConnection {
  return {
    ...{ life: "a life", key, instance: "vm-a", isOutgoing: false, isTranslated: false, end: "closed" },
    ...{ opening: period(from), closing: period(to), longestSilenceMs: 1_000 },
    inward: { deliveredBytes: 1_000, sentBytes: 1_000, sentSegments: 10 },
    outward: { deliveredBytes: 50_000, sentBytes: 51_000, sentSegments: 40 },
    ...more,
  };
}

function pair(from: number, to: number, closed: Partial<Closed> = {}, opened: Partial<Opened> = {}): [Opened, Closed] {
  const common = { ...key, connection: `since ${from}`, instance: "vm-a", direction: "in" };
  const at = (seconds: number) => ({ at: time(seconds), readMs: seconds * 1_000 });
  return [
    { ...common, event: "opened", ...at(from), ...opened },
    { ...common, event: "closed", ...at(to), end: "closed", durationMs: (to - from) * 1_000, ...closed },
  ];
}

function gap(from: number, to: number, more: Partial<Gap> = {}): Gap {
  return { event: "gap", instance: "vm-a", from: time(from), to: time(to), cause: "agent-down", ...more };
}

function listing(at: number, flow?: { owner?: string; isHalfOpen?: boolean; direction?: string }): Listing {
  const flows = flow === undefined ? [] : [{ ...key, owner: "vm-a", isHalfOpen: false, ...flow }];
  return { source: "baton flows", period: period(at), flows };
}

function kinds(log: Partial<Log>, events: readonly Event[], listings: readonly Listing[] = []): string[] {
  return judge({ ...emptyLog(), startedMs: 50_000, ...log }, { events, listings }).map(({ kind }) => kind);
}

const one = { connections: [connection(100, 200)] };
const flushed = { ...one, entryLosses: [{ period: period(150), silenceMs: 0 }] };
const outage = (from: number, to: number) => ({ outages: [{ instance: "vm-a", period: period(from, to) }] });
const bytes = { bytesIn: 1_520, packetsIn: 10, bytesOut: 52_080, packetsOut: 40 };

describe("the judge of events", () => {
  it("accepts one opened and one closed, with right bytes or none", () => {
    expect(kinds(one, pair(100, 200))).toEqual([]);
    expect(kinds(one, pair(100, 200, bytes))).toEqual([]);
  });

  const [opened, closed] = pair(100, 200);
  it.each<[string, readonly Event[], string]>([
    ["no events", [], "count"],
    ["no closed", [opened], "count"],
    ["no opened", [closed], "count"],
    ["closed before opened", [closed, opened], "count"],
    ["a second closed", [opened, closed, closed], "count"],
    ["two connections for one", [...pair(100, 150), ...pair(160, 200)], "count"],
    ["a revived connection", [opened, closed, ...pair(203, 203)], "count"],
    ["an end while the connection is in use", pair(100, 199), "time"],
    ["a late end", pair(100, 206), "time"],
    ["a late beginning", pair(106, 200), "time"],
    ["an event that arrives late with the right time", pair(100, 200, { readMs: 236_000 }), "time"],
    ["a wrong duration", pair(100, 200, { durationMs: 400_000 }), "time"],
    ["found, for a handshake that baton could see", pair(100, 200, {}, { found: true }), "time"],
    ["a wrong end", pair(100, 200, { end: "reset" }), "end"],
    ["an unknown end without a reason", pair(100, 200, { end: "unknown" }), "end"],
    ["too few bytes", pair(100, 200, { ...bytes, bytesOut: 660, packetsOut: 5 }), "bytes"],
    ["too many bytes", pair(100, 200, { ...bytes, bytesIn: 3_000 }), "bytes"],
    ["too many packets", pair(100, 200, { ...bytes, bytesIn: 6_200, packetsIn: 100 }), "bytes"],
    ["a wrong direction", pair(100, 200, { direction: "out" }), "direction"],
  ])("finds %s", (_, events, kind) => {
    expect(kinds(one, events)).toEqual([kind]);
  });

  it("finds events for a handshake that made no connection", () => {
    const log = { ...one, attempts: [{ key, period: period(202), isTranslated: false }] };
    expect(kinds(log, [opened, closed, ...pair(202, 202, { end: "reset" })])).toEqual(["count"]);
  });

  it("finds events of the wrong instance", () => {
    expect(kinds(one, pair(100, 200, { instance: "vm-b" }, { instance: "vm-b" }))).toEqual(["count", "count"]);
  });

  it("finds two connections of one port that have become one", () => {
    const two = { connections: [connection(100, 150), connection(160, 200)] };
    expect(kinds(two, [...pair(100, 150), ...pair(160, 200)])).toEqual([]);
    expect(kinds(two, pair(100, 200))).toEqual(["count"]);
    expect(kinds({ ...two, ...outage(149, 161) }, [gap(149, 161), ...pair(100, 200)])).toEqual([]);
    expect(kinds({ ...two, ...outage(149, 155) }, [gap(149, 155), ...pair(100, 200)])).toEqual(["count"]);
  });

  it("allows an unknown end within 35 s after an entry was lost, but no wrong end and no wrong bytes", () => {
    expect(kinds(flushed, pair(100, 234, { end: "unknown" }))).toEqual([]);
    expect(kinds(flushed, pair(100, 236, { end: "unknown" }))).toEqual(["time"]);
    expect(kinds(flushed, pair(100, 200, { end: "timed-out" }))).toEqual(["end"]);
    expect(kinds(flushed, pair(100, 200, { ...bytes, bytesIn: 500 }))).toEqual(["bytes"]);
  });

  it("knows that only a silent connection's entry expires", () => {
    const expiry = (silenceMs: number) => ({ ...one, entryLosses: [{ period: period(140, 160), silenceMs }] });
    expect(kinds(expiry(900), pair(100, 200, { end: "unknown" }))).toEqual([]);
    expect(kinds(expiry(3_000), pair(100, 200, { end: "unknown" }))).toEqual(["end"]);
  });

  it("expects both events of a connection that is older than baton", () => {
    const older = { connections: [connection(1, 200)] };
    const events = pair(50, 200, { end: "unknown" }, { found: true });
    expect(kinds(older, events)).toEqual([]);
    expect(kinds(older, events.slice(0, 1))).toEqual(["count"]);
  });
});

describe("the judge of gaps", () => {
  it("lets a connection lack its events only if it began and ended in a gap of its instance", () => {
    expect(kinds({ ...one, ...outage(99, 201) }, [gap(99, 201)])).toEqual([]);
    expect(kinds({ ...one, ...outage(99, 201) }, [])).toEqual(["count"]);
    expect(kinds({ ...one, ...outage(99, 150) }, [gap(99, 150)])).toEqual(["count"]);
    const elsewhere = { outages: [{ instance: "vm-b", period: period(99, 201) }] };
    expect(kinds({ ...one, ...elsewhere }, [gap(99, 201, { instance: "vm-b" })])).toEqual(["count"]);
  });

  it("allows late events after a gap", () => {
    const events = [gap(199, 240), ...pair(100, 245, { end: "unknown" })];
    expect(kinds({ ...one, ...outage(199, 240) }, events)).toEqual([]);
  });

  it("refuses a gap that is much longer than its outage, and excuses nothing by it", () => {
    expect(kinds({ ...one, ...outage(150, 151) }, [gap(99, 201)])).toEqual(["gap", "count"]);
  });

  it("allows a gap for lost entries only while a translated connection is open, and for that one alone", () => {
    const paused = gap(99, 201, { cause: "tracking-paused", translatedOnly: true });
    const translated = connection(100, 200, { isTranslated: true, key: { ...key, port: 8_080 } });
    expect(kinds(flushed, [paused, ...pair(100, 200)])).toEqual(["gap"]);
    const both = { ...flushed, connections: [...one.connections, translated] };
    expect(kinds(both, [paused, ...pair(100, 200)])).toEqual([]);
    expect(kinds(both, [paused])).toEqual(["count"]);
    const ofAll = gap(99, 201, { cause: "tracking-paused" });
    expect(kinds(both, [ofAll, ...pair(100, 200)])).toEqual(["gap", "count"]);
  });
});

describe("the judge of listings", () => {
  const events = pair(100, 200);
  it.each<[string, readonly Listing[], readonly string[]]>([
    ["accepts a table that follows within 35 s", [listing(134), listing(136, {}), listing(234, {}), listing(236)], []],
    ["finds a connection that never appears", [listing(136), listing(137)], ["listing"]],
    ["finds a connection that stays half-open", [listing(136, { isHalfOpen: true })], ["listing"]],
    ["finds a connection that vanishes while it is open", [listing(101, {}), listing(102)], ["listing"]],
    ["finds a connection that stays after its end", [listing(236, {})], ["listing"]],
    ["finds a connection before its beginning", [listing(99, {})], ["listing"]],
    ["finds a wrong direction", [listing(101, { direction: "out" })], ["listing"]],
    ["finds a wrong owner", [listing(101, { owner: "vm-b" })], ["listing"]],
  ])("%s", (_, listings, expected) => {
    expect(kinds(one, events, listings)).toEqual(expected);
  });

  it("accepts a half-open flow after an established one only while the server has not accepted it", () => {
    const queued = { connections: [connection(100, 200, { opening: period(100, 120) })] };
    const halfOpenAt = (at: number) => kinds(queued, events, [listing(101, {}), listing(at, { isHalfOpen: true })]);
    expect([halfOpenAt(110), halfOpenAt(121)]).toEqual([[], ["listing"]]);
  });

  it("lets an unfinished handshake appear only as half-open, and not for long", () => {
    const attempts = [{ key, period: period(100), isTranslated: false }];
    expect(kinds({ attempts }, [], [listing(101, { isHalfOpen: true })])).toEqual([]);
    expect(kinds({ attempts }, [], [listing(101, {})])).toEqual(["listing"]);
    expect(kinds({ attempts }, [], [listing(136, { isHalfOpen: true })])).toEqual(["listing"]);
  });

  it("excuses a missing connection during a gap", () => {
    const log = { ...one, ...outage(140, 150) };
    expect(kinds(log, [gap(140, 150), ...events], [listing(101, {}), listing(145)])).toEqual([]);
  });
});
