/** Messages at the borders of a table's rules: repeated ones, those of another boot or snapshot, and equal generations. */
import { expect, it } from "vitest";
import type { FlowEvent } from "../../../src/core/flow/events.ts";
import type { FlowRow } from "../../../src/core/flow/flow.ts";
import { ChangeLog, loggedChangesMax } from "../../../src/tracker/change-log.ts";
import { isCheckpointDue, PageReader, pagesOf, putDirections } from "../../../src/tracker/checkpoint.ts";
import { FlowChanges } from "../../../src/tracker/flow-changes.ts";
import { newSender, trackSequence } from "../../../src/tracker/sender.ts";
import { type Applied, ShardTable } from "../../../src/tracker/table.ts";
import { flowOf, ip, keyOf, publicAddress, rowOf } from "../../support/flows.ts";
import { packed } from "../../support/packed.ts";

const other = ip("203.0.113.11");
const changes = (...rows: FlowRow[]): FlowEvent => ({ kind: "changes", rows, coalesced: [] });
const begin: FlowEvent = { kind: "snapshot-begin", snapshot: 1n, addresses: [], places: [] };
const forwarding = (...owners: string[]): FlowEvent => ({
  kind: "forwarding",
  forwards: owners.map((owner) => ({ address: publicAddress, owner })),
});

function fresh() {
  const table = new ShardTable();
  const sent = new Map<string, bigint>();
  const send = (instance: string, body: FlowEvent, boot = "1", position = table.sequence + 1n): Applied => {
    const sequence = (sent.get(instance + boot) ?? 0n) + 1n;
    sent.set(instance + boot, sequence);
    return table.apply(position, packed({ instance, boot: boot.repeat(32), shard: 0, sequence, body }));
  };
  return { table, send, kinds: (...ports: number[]) => ports.map((port) => table.find(keyOf(port)).kind) };
}

const changesOf = (applied: Applied): FlowChanges => (applied.kind === "applied" ? applied.changes : new FlowChanges());

it("a table drops a message at its own position, and never moves back", () => {
  const { table, send, kinds } = fresh();
  table.skip(5n);
  table.skip(4n);
  expect(send("a", changes(rowOf(1)), "1", 5n)).toEqual({ kind: "dropped" });
  expect([table.sequence, ...kinds(1)]).toEqual([5n, "absent"]);
});

it("a new sole owner ends the flows of others up to its own generation", () => {
  const { send, kinds } = fresh();
  send("a", changes(...[1, 2, 3].map((n) => rowOf(n, "open", { generation: BigInt(n) }))));
  send("", { kind: "address-owned", address: publicAddress, instance: "b", generation: 2n });
  expect(kinds(1, 2, 3)).toEqual(["closed", "closed", "owned"]);
});

it.each([
  [2n, "1"],
  [1n, "2"],
])("snapshot 1 of boot 1 ignores the page and the end of snapshot %s of boot %s", (snapshot, boot) => {
  const { send, kinds } = fresh();
  send("a", changes(rowOf(1)));
  send("a", begin);
  send("a", { kind: "snapshot-page", snapshot, rows: [rowOf(2)] }, boot);
  send("a", { kind: "snapshot-end", snapshot, flows: 0 }, boot);
  expect(kinds(1, 2)).toEqual(["owned", "absent"]);
  send("a", { kind: "snapshot-end", snapshot: 1n, flows: 0 });
  send("a", { kind: "snapshot-page", snapshot: 1n, rows: [rowOf(2)] });
  expect(kinds(1, 2)).toEqual(["closed", "absent"]);
});

it("a snapshot reports only the live rows that differ", () => {
  const { send } = fresh();
  send("a", changes(rowOf(1), rowOf(2)));
  send("a", begin);
  const applied = send("a", {
    kind: "snapshot-page",
    snapshot: 1n,
    rows: [rowOf(1), rowOf(2, "closing"), rowOf(3, "closed")],
  });
  expect([...changesOf(applied)]).toStrictEqual([flowOf(2, "a", "closing")]);
});

it.each<[string, string, FlowEvent, string, string | undefined]>([
  ["its snapshot", "b", begin, "1", "b"],
  ["its snapshot after a restart", "b", begin, "2", undefined],
  ["its partial snapshot after a restart", "b", { ...begin, addresses: [other] }, "2", "b"],
  ["its end", "", { kind: "instance-gone", instance: "b" }, "1", undefined],
  ["the end of a stranger", "", { kind: "instance-gone", instance: "x" }, "1", "b"],
  ["the report of another forwarder", "c", forwarding("x"), "1", "b"],
])("the forwarder of a flow after %s", (_what, instance, body, boot, via) => {
  const { table, send } = fresh();
  send("b", forwarding("a"));
  send(instance, body, boot);
  const flow = flowOf(1, "a", "open", via ? { via } : {});
  expect([...changesOf(send("a", changes(rowOf(1)))), ...table.flowsOf({ address: publicAddress })]).toStrictEqual([
    flow,
    flow,
  ]);
  expect(table.find(keyOf(1))).toStrictEqual({ kind: "owned", flow });
});

it.each([
  [[other], false],
  [[other, publicAddress], true],
])("after a restart, a snapshot of %j leaves the table whole: %s", (addresses, whole) => {
  const { table, send } = fresh();
  send("a", changes(rowOf(1), rowOf(1, "open", { key: keyOf(1, other) })));
  send("a", { ...begin, addresses }, "2");
  expect(table.whole).toBe(whole);
  send("", { kind: "instance-gone", instance: "a" });
  expect(table.whole).toBe(true);
});

it("counts after a cursor name only the addresses whose number has changed", () => {
  const { table, send } = fresh();
  let cursor = "";
  const read = (...rows: FlowRow[]) => {
    if (rows.length > 0) send("a", changes(...rows));
    const counts = table.countsAfter(cursor);
    ({ cursor } = counts);
    return [counts.whole, ...counts.addresses.map(({ owners }) => owners[0]?.flows)];
  };
  expect([
    read(rowOf(1)),
    read(rowOf(2)),
    read(rowOf(2, "closing")),
    read(rowOf(2, "closed")),
    read(rowOf(1, "closed")),
  ]).toEqual([[true, 1], [false, 2], [false], [false, 1], [false, undefined]]);
  for (cursor of [`${cursor}0`, "other 1"]) expect(read()).toEqual([true]);
});

it("counts of a bucket include only its flows", () => {
  const { table, send } = fresh();
  send("a", changes(rowOf(1), rowOf(2, "half-open")));
  expect([true, false].flatMap((isWanted) => table.countsIn(publicAddress, () => isWanted))).toMatchObject([
    { flows: 2, halfOpen: 1 },
    { flows: 0, halfOpen: 0 },
  ]);
});

it("a sender has at most four valid boots, and each of their messages counts once", () => {
  const sender = newSender("a");
  for (const boot of "1234") trackSequence(sender, boot, 1n);
  expect([
    trackSequence(sender, "1", 1n),
    trackSequence(sender, "1", 2n),
    trackSequence(sender, "5", 2n),
    trackSequence(sender, "1", 3n),
  ]).toEqual(["drop", "apply", "gap", "drop"]);
});

it("the log of changes answers only for positions of its history that it still covers", () => {
  const { send } = fresh();
  const log = new ChangeLog();
  const { history } = log;
  const ports = (after: bigint, of = log.history, owner = "a") =>
    log.since(of, after, { address: publicAddress, owner })?.map(({ key }) => key.peerPort);
  const note = (n: number): void => log.changed(changesOf(send("a", changes(rowOf(n)))), BigInt(n));
  const [many, words] = [new FlowChanges(), new Uint32Array()];
  while (many.length < loggedChangesMax - 2) many.share(other, "a", words, 0);
  note(1);
  note(2);
  log.changed(many, 3n);
  expect([ports(0n), ports(1n), ports(0n, history, "b")]).toEqual([[1, 2], [2], []]);
  note(4);
  expect([ports(0n), ports(1n)]).toEqual([undefined, [2, 4]]);
  note(5);
  expect([ports(1n), ports(2n)]).toEqual([undefined, [4, 5]]);
  log.moved();
  note(6);
  expect([ports(5n, history), ports(0n)]).toEqual([undefined, [6]]);
});

it("a checkpoint fills its pages, and its reader refuses damaged ones", () => {
  const { table, send } = fresh();
  send("a", changes(...Array.from({ length: 1_024 }, (_, n) => rowOf(n, n < 512 ? "open" : "closed"))));
  for (const name of "bcde") table.awaitSnapshotOf(name.repeat(30_000));
  const pages = [...pagesOf(table)];
  expect(pages.map(([kind]) => kind)).toEqual([1, 2, 3, 3]);
  const [flows, ended, ...senders] = pages as [Buffer, Buffer, ...Buffer[]];
  expect(senders.map((page) => JSON.parse(String(page.subarray(1))).length)).toEqual([3, 2]);
  expect(() => new PageReader(new ShardTable()).read(flows.subarray(0, -4))).toThrow("invalid length");
  expect(() => putDirections(flows, Buffer.alloc(511))).toThrow("don't fit");
  expect(() => putDirections(ended, Buffer.alloc(512))).toThrow("don't fit");
  expect([
    isCheckpointDue(2 ** 20, 1),
    isCheckpointDue(4_800_000, 100_000),
    isCheckpointDue(4_800_001, 100_000),
  ]).toEqual([false, false, true]);
});
