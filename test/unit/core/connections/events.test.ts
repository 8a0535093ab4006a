import { describe, expect, it } from "vitest";
import { connectionBatch, connectionEvent, connectionSubject } from "../../../../src/core/api/connection-events.ts";
import { connectionId, DistinctTimes } from "../../../../src/core/connections/connection-id.ts";
import { EventQueue } from "../../../../src/core/connections/event-queue.ts";
import { closedText, describe as described, openedText } from "../../../../src/core/connections/event-text.ts";
import { KeepingRemaps } from "../../../../src/core/connections/keeping-remaps.ts";
import { Unclosed } from "../../../../src/core/connections/unclosed.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Flow, FlowState } from "../../../../src/core/flow/flow.ts";
import { FlowTable } from "../../../../src/core/flow/flow-table.ts";
import type { ConntrackRecord, ConntrackTcpState } from "../../../../src/core/flow/observe.ts";
import { flowStateOfConntrack, reversed } from "../../../../src/core/flow/observe.ts";

const [address, peer] = ["2001:db8::1", "2001:db8:7::7"] as [IpAddress, IpAddress];
const flow = (peerPort: number, openedAtMs: number, state: FlowState = "open"): Flow => {
  const key = { address, protocol: "tcp", peer, peerPort, port: 443 } as const;
  return { key, openedAtMs, state, owner: "vm-a", generation: 1n };
};
const opened = (of: Flow) => openedText(described("vm-a", of));
const closed = (of: Flow, atMs: number) => closedText(described("vm-a", of), { atMs, end: "reset" });
const read = (text: string) => connectionEvent.parse(JSON.parse(text));

describe("connection events", () => {
  it("have a subject with one part for the address", () => {
    expect(connectionSubject(address, "vm-a")).toBe("baton.connections.2001-db8--1.vm-a");
    expect(connectionSubject("10.0.1.100" as IpAddress)).toBe("baton.connections.10-0-1-100.>");
  });

  it("have ids that no later version may change (T2)", () => {
    expect(connectionId("vm-a", flow(1, 1_800_000_000_007))).toBe("01kcc5ok07j3ga9k9a9ssh");
    const ids = Array.from({ length: 65_536 }, (_, port) => connectionId("vm-a", flow(port, 1)));
    expect(new Set([...ids, connectionId("vm-b", flow(0, 1)), connectionId("vm-a", flow(0, 1), 1)]).size).toBe(65_538);
  });

  it("have different times at a reused port, and follow a clock that is set back", () => {
    const times = new DistinctTimes();
    const given = [50_000, 50_000, 50_000, 50_009, 7].map((ms) => times.next(flow(1, 0).key, ms));
    expect(given).toEqual([50_000, 50_001, 50_002, 50_009, 7]);
    expect(read(closed(flow(1, 50_009), 7))).toMatchObject({ durationMs: 0, at: "1970-01-01T00:00:50.009Z" });
  });

  it("that exceed the queue become one gap with their period and number (T3)", () => {
    const queue = new EventQueue("vm-a", 150_000);
    for (let round = 0; round < 2; round++) {
      for (let ms = 0; ms < 1_000; ms++) queue.add(address, opened(flow(ms, ms)), ms);
      const batches = queue.seal();
      const events = batches.flatMap(({ text }) => connectionBatch.parse(JSON.parse(text)).events);
      const kept = events.length - 1;
      const [from, to] = [kept, 999].map((ms) => new Date(ms).toISOString());
      expect(batches).toHaveLength(2);
      expect(events.at(-1)).toMatchObject({ cause: "buffer-full", count: 1_000 - kept, from, to });
      for (const _ of batches) queue.removeOldest();
      expect(queue.waiting).toBe(0);
    }
  });

  it("name a remap only for connections that were open during its drain", () => {
    const remaps = new KeepingRemaps();
    remaps.watch([{ address, keptBy: "r1" }], 10);
    remaps.watch([{ address }], 20);
    const named = [remaps.of(flow(1, 5), 9), remaps.of(flow(1, 5), 30), remaps.of(flow(1, 21), 30)];
    expect(named).toEqual([undefined, "r1", undefined]);
  });

  it("decide where the trackers lack an agent's last moments (T2)", () => {
    const [old, ended, untracked, unpublished] = [flow(1, 1), flow(2, 2), flow(3, 101), flow(4, 102)];
    const unclosed = new Unclosed("vm-a", address, [old, ended, unpublished, flow(5, 103, "half-open")]);
    for (const text of [closed(ended, 100), opened(untracked)]) unclosed.take(read(text));
    expect(unclosed.connections().map(({ key, needsOpened }) => [key.peerPort, needsOpened])).toEqual([
      [4, true],
      [3, false],
      [1, false],
    ]);
  });
});

/**
 * Upper case: an event of the kernel. "?" marks an entry without an answer, and "~" one that began in the middle.
 * Lower case: what a listing finds.
 */
it.each([
  ["SYN_SENT? ESTABLISHED open FIN_WAIT TIME_WAIT", "opened closed"],
  ["SYN_SENT? CLOSE", "opened reset"],
  ["SYN_SENT? ESTABLISHED FIN_WAIT CLOSE", "opened reset"],
  ["SYN_SENT? ESTABLISHED CLOSE~", "opened reset"],
  ["SYN_SENT? ESTABLISHED FIN_WAIT~ CLOSE~", "opened unknown"],
  ["SYN_SENT? ESTABLISHED FIN_WAIT CLOSE?", "opened unknown"],
  ["SYN_SENT? CLOSE?", ""],
  ["SYN_SENT? closed", ""],
  ["ESTABLISHED? CLOSE?", ""],
  ["SYN_SENT? ESTABLISHED half-open open TIME_WAIT", "opened closed"],
  ["SYN_SENT? ESTABLISHED TIME_WAIT closing closed", "opened closed"],
  ["open SYN_SENT? ESTABLISHED closed", "found unknown opened unknown"],
])("the flow table reports %s as '%s' (T1)", (steps, expected) => {
  const reports: string[] = [];
  const table = new FlowTable("vm-a", 10, {
    begin: (_key, atMs, direction) => ({ openedAtMs: atMs, steadyMs: atMs, direction }),
    opened: (_key, _beginning, isFound) => reports.push(isFound ? "found" : "opened") > 0,
    closed: (_key, _beginning, end) => reports.push(end),
  });
  const original = { source: peer, sourcePort: 1, destination: address, destinationPort: 443 };
  const entry = { event: "update", protocol: "tcp", original, reply: reversed(original), mark: 0, id: 1 } as const;
  for (const [atMs, step] of steps.split(" ").entries()) {
    if (step === step.toLowerCase()) {
      using listing = table.reconcile(address);
      listing.note({ ...flow(1, 0, step as FlowState), forgotten: false });
      Array.from(listing.finish(atMs));
    } else {
      const tcpState = step.replace(/[?~]/, "") as ConntrackTcpState;
      const status = step.endsWith("?") ? 0 : 6;
      const record: ConntrackRecord = { ...entry, tcpState, status, isPickedUp: step.endsWith("~") };
      table.apply({ ...flow(1, 0, flowStateOfConntrack(record)), forgotten: false }, atMs, record);
    }
  }
  expect(reports.join(" ")).toBe(expected);
});

it.each<[string, Partial<ConntrackRecord>, string | undefined]>([
  ["a handshake", { tcpState: "SYN_SENT" }, "out"],
  ["an entry that has seen the handshake", { isPickedUp: false }, "out"],
  ["no entry that began in the middle", { isPickedUp: true }, undefined],
  ["no entry that a program has made", { isPickedUp: false, isRequested: true }, undefined],
])("a flow takes its direction from %s, and keeps it (T14)", (_, more, direction) => {
  const table = new FlowTable("vm-a");
  const original = { source: address, sourcePort: 443, destination: peer, destinationPort: 1 };
  const entry = { event: "update", protocol: "tcp", original, reply: reversed(original), mark: 0, id: 1 } as const;
  const record: ConntrackRecord = { ...entry, tcpState: "ESTABLISHED", status: 6, ...more };
  table.apply({ ...flow(1, 0, flowStateOfConntrack(record)), direction: "out", forgotten: false }, 0, record);
  table.applyListed({ ...flow(1, 0, "closing"), direction: "in", forgotten: false }, 1);
  expect(Array.from(table.flowsOf(address), (each) => each.direction)).toEqual([direction]);
});
