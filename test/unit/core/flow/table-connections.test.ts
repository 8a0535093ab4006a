import { describe, expect, it } from "vitest";
import { FlowTable } from "../../../../src/core/flow/flow-table.ts";
import type { KnownFlow } from "../../../../src/core/flow/known-flow.ts";
import type { LifecycleListener } from "../../../../src/core/flow/lifecycle.ts";
import { LostFlows } from "../../../../src/core/flow/lost-flows.ts";
import type { ObservedChange } from "../../../../src/core/flow/observe.ts";
import { ip, keyOf, publicAddress } from "../../../support/flows.ts";
import { reconciled } from "../../../support/reconciled.ts";
import { byNat, changeTo, created, entryIn, key, requested, udp } from "./kernel-records.ts";

/** A flow table, and what it tells its listener. */
function listened() {
  const told: string[] = [];
  const mode = { isOff: false };
  const listener: LifecycleListener = {
    get isOff() {
      return mode.isOff;
    },
    begin: (_, atMs, direction) => ({ openedAtMs: atMs, steadyMs: atMs, direction }),
    opened: (_, __, isFound) => !mode.isOff && told.push(isFound ? "found" : "opened") > 0,
    closed: (_, __, end) => void told.push(end),
  };
  const table = new FlowTable("vm-a", 9, listener);
  return { table, told, mode, list: (...changes: ObservedChange[]) => reconciled(table, publicAddress, changes, 50) };
}

/** Returns the clients' ports of the flows in which a scan differs from the table. */
function scan(table: FlowTable, changes: ObservedChange[], meanwhile?: () => void): number[] {
  using reconciliation = table.reconcile(publicAddress, { protocol: "tcp" });
  for (const change of changes) reconciliation.note(change);
  meanwhile?.();
  const keys = [...reconciliation.differences(({ state }) => state !== "half-open")];
  return [...new Set(keys.flatMap((each) => each?.peerPort ?? []))].sort();
}

const open = changeTo("open");
const datagram = changeTo("open", { key: { ...key, protocol: "udp" } });
const at = (port: number, state = open.state): ObservedChange => changeTo(state, { key: keyOf(port) });

describe("the connections of the flow table", () => {
  it.each([
    ["a SYN", "complete", [], changeTo("half-open"), entryIn("SYN_SENT", created)],
    ["a SYN at a used entry", "partial", [], changeTo("half-open"), entryIn("SYN_SENT")],
    ["a later packet", "partial", ["opened"], open, entryIn("ESTABLISHED", created)],
    ["a program's change", "partial", ["found"], open, entryIn("ESTABLISHED", requested)],
    ["a datagram", "complete", ["opened"], datagram, entryIn(undefined, udp)],
    ["a listing", "found", ["found"], open, undefined],
  ])("that begin with %s have the tracking state %s", (_, tracking, expected, change, record) => {
    const { table, told } = listened();
    table.apply(change, 0, record);
    expect([table.known(change.key)?.tracking, told]).toEqual([tracking, expected]);
  });

  it("take their evidence from their first event, and then only from listings", () => {
    const { table, list } = listened();
    table.apply(open, 0, entryIn("ESTABLISHED", byNat));
    table.apply(open, 0, entryIn("ESTABLISHED"));
    expect(table.known(key)?.evidence).toBe("entry");
    list({ ...open, evidence: "ipvs" }, { ...at(8), evidence: "entry" });
    expect([table.known(key)?.evidence, table.known(keyOf(8))?.evidence]).toEqual(["ipvs", "entry"]);
  });

  it.each([
    ["unknown", undefined, undefined],
    ["timed-out", undefined, "timed-out"],
    ["cut", "cut", "timed-out"],
    ["reset", "cut", entryIn("CLOSE")],
  ] as const)("end as their event says, else as expected, else as the caller says: %s", (end, expected, by) => {
    const { table, told, list } = listened();
    table.apply(changeTo("half-open"), 0);
    table.expectEnd(key, "closed");
    list(open);
    if (expected !== undefined) table.expectEnd(key, expected);
    table.end(key, 60, by);
    expect(told).toEqual(["opened", end]);
  });

  it("end at the event of another handshake, but not at a listed one", () => {
    const { table, told, list } = listened();
    list(open);
    list(changeTo("half-open"));
    expect([told, table.known(key)?.state]).toEqual([["found"], "open"]);
    table.apply(changeTo("half-open"), 60);
    expect([told, table.known(key)?.state]).toEqual([["found", "unknown"], "half-open"]);
  });

  it.each([
    ["the same socket", { cookie: 1 }, []],
    ["no socket", {}, []],
    ["a closing socket with another cookie", { cookie: 2, state: "closing" }, []],
    ["another open socket", { cookie: 2 }, ["unknown", "found"]],
  ] as const)("are compared with a listing that shows %s", (_, more, expected) => {
    const { told, list } = listened();
    list(open);
    list({ ...open, cookie: 1 });
    list({ ...open, ...more });
    list({ ...open, ...more });
    expect(told).toEqual(["found", ...expected]);
  });

  it("rely on a scanned cookie only once the waiting events are read", () => {
    const { table, told, list } = listened();
    list(open);
    scan(table, [{ ...open, cookie: 1 }], () => table.applyListed({ ...open, cookie: 2 }, 60));
    expect([told, table.known(key)?.cookie]).toEqual([["found"], 2]);
  });

  it.each([open, changeTo("closing", { isHalfClosed: true })])(
    "are reported once the listener is on: $state",
    (change) => {
      const { table, told, mode, list } = listened();
      mode.isOff = true;
      list(change);
      expect(scan(table, [change])).toEqual([]);
      mode.isOff = false;
      list(change);
      expect([told, scan(table, [change])]).toEqual([["found"], []]);
      table.forgetReported();
      list(change);
      expect(told).toEqual(["found", "found"]);
    },
  );

  it("get the beginning from an earlier run once, unless they are handshakes", () => {
    const { table, told, mode, list } = listened();
    mode.isOff = true;
    list({ ...open, direction: "in" }, at(8, "half-open"));
    const resume = (port: number) => table.resume(keyOf(port), { openedAtMs: 3, steadyMs: 4, direction: undefined });
    expect([7, 7, 8, 9].map(resume)).toMatchObject([
      { openedAtMs: 3, direction: "in" },
      undefined,
      undefined,
      undefined,
    ]);
    expect(table.known(key)).toMatchObject({ steadyMs: 4 });
    list();
    expect(told).toEqual(["unknown"]);
  });

  it.each([
    ["its entry is listed", 0, [changeTo("open", { evidence: "entry" })]],
    ["only a socket is listed", 1, [open]],
    ["it ends", 0, []],
    ["another connection replaces it", 0, [changeTo("open", { cookie: 2 })]],
  ])("if a flow is lost and %s, %i stay lost", (_, size, listing) => {
    const { table, list } = listened();
    const lost = new LostFlows();
    list({ ...open, evidence: "entry", cookie: 1 });
    lost.add(key, table.known(key) as KnownFlow, 0, 0);
    list(...listing);
    lost.review(0);
    expect(lost.size).toBe(size);
  });

  it("need listings while a UDP flow that a listing has found is among them", () => {
    const { table } = listened();
    const second = { ...datagram, key: { ...datagram.key, peerPort: 8 } };
    expect(table.hasFoundDatagrams(publicAddress)).toBe(false);
    table.applyListed(open, 0);
    table.apply(second, 0, entryIn(undefined, udp));
    expect(table.hasFoundDatagrams(publicAddress)).toBe(false);
    table.applyListed(datagram, 0);
    for (const each of [open, second, datagram]) {
      expect(table.hasFoundDatagrams(publicAddress)).toBe(true);
      table.end(each.key, 0);
    }
    expect(table.hasFoundDatagrams(publicAddress)).toBe(false);
  });

  it("may outlast a listing only with TCP", () => {
    const { table, told, list } = listened();
    list(open, datagram);
    using reconciliation = table.reconcile(publicAddress, { stays: () => true, endOfMissing: () => "timed-out" });
    Array.from(reconciliation.finish(60));
    expect([told.at(-1), [...table.flowsOf(publicAddress)]]).toMatchObject(["timed-out", [{ key }]]);
  });

  it("differ from a scan if they are missing, changed or new, unless an event is newer", () => {
    const { table, list } = listened();
    list(at(1, "closing"), at(2), at(3), at(4), at(5, "half-open"), datagram);
    const others = [
      { ...datagram, key: { ...datagram.key, peerPort: 10 } },
      { ...open, key: keyOf(11, ip("203.0.113.11")) },
    ];
    const scanned = [at(1, "closing"), at(3, "closing"), at(6), at(8), at(9), at(9, "closed"), ...others];
    const events = (): void => {
      table.touch(keyOf(4));
      table.end(keyOf(8), 60);
    };
    expect([scan(table, scanned, events), table.size]).toEqual([[2, 3, 6], 6]);
  });
});

it("the flow table counts the flows of both protocols", () => {
  const { table, list } = listened();
  expect(table.countOf(publicAddress)).toBe(0);
  list(open, datagram);
  expect([table.addresses(), table.countOf(publicAddress)]).toEqual([[publicAddress], 2]);
});

it("a flow keeps its cookie at an event, so another socket begins another connection at once", () => {
  const { table, told, list } = listened();
  list({ ...open, cookie: 1 });
  expect(table.apply(open, 55, entryIn("ESTABLISHED")).kind).toBe("unchanged");
  table.applyListed({ ...open, cookie: 2 }, 60);
  expect([told, table.known(key)?.openedAtMs, table.known(key)?.steadyMs]).toEqual([
    ["found", "unknown", "found"],
    60,
    60,
  ]);
});

it("an open connection counts as found if a later event first reports it", () => {
  const { table, told, list } = listened();
  list(open);
  table.forgetReported();
  table.apply(open, 60, entryIn("ESTABLISHED"));
  expect(told).toEqual(["found", "found"]);
});

it("a listing adds no flow that has ended meanwhile, even if an earlier listing ends during it", () => {
  const { table } = listened();
  const earlier = table.reconcile(publicAddress);
  using listing = table.reconcile(publicAddress);
  earlier[Symbol.dispose]();
  listing.note(open);
  table.end(key, 10);
  listing.note(at(8));
  Array.from(listing.finish(20));
  expect([...table.flowsOf(publicAddress)]).toMatchObject([{ key: keyOf(8) }]);
});
