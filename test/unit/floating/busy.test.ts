/** The parts that keep the drain of a busy host cheap. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { FlowSummary } from "../../../src/core/flow/flow-summary.ts";
import { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { CountsFile, countsPath, sumOf } from "../../../src/floating/counting/counts-file.ts";
import { Tally } from "../../../src/floating/counting/tally.ts";
import { udpKey } from "../../../src/floating/drain/flows.ts";
import { type Confirmation, confirmHung, confirmLost } from "../../../src/floating/letting-go/confirmations.ts";
import { drainBudget } from "../../../src/floating/schedule.ts";
import { SocketQueue } from "../../../src/host/connections/socket-queue.ts";
import type { SocketRow } from "../../../src/host/kernel/sockets/socket-row.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ProcessorBudget } from "../../../src/runtime/processor-budget.ts";
import { rowOf } from "../host/connections/socket-rows.ts";

const entry = { address: "10.0.1.100" as IpAddress, peers: [] };

test.each([10, 100, 1_000])("jobs of %i ms share a fifth of a processor, and each gets its part (Z19)", (costMs) => {
  const time = { nowMs: 0, usedMs: 0 };
  const budget = new ProcessorBudget({ monotonicMs: () => time.nowMs }, () => time.usedMs);
  const jobs = Object.values(drainBudget).map((allowance) => ({
    ...allowance,
    account: budget.open(allowance),
    usedMs: 0,
  }));
  for (; time.nowMs < 3_600_000; time.nowMs += 50)
    for (const job of jobs.filter(({ account }) => account.waitMs() === 0)) {
      using _cost = job.account.measure();
      time.nowMs += costMs;
      time.usedMs += costMs;
      job.usedMs += costMs;
    }
  expect(time.usedMs / time.nowMs).toBeCloseTo(0.2, 2);
  for (const { usedMs, share } of jobs) expect(usedMs / time.nowMs).toBeCloseTo(share, 2);
});

test.each(["203.0.N.7", "fd01:db8:fN::7"])("a tally groups the clients %s like a remap's summary", (pattern) => {
  const addressOf = (network: number) => pattern.replace("N", String(network)) as IpAddress;
  const tally = new Tally({ address: addressOf(0), peers: [] });
  const summary = new FlowSummary(0);
  for (let clientPort = 0; clientPort < 400; clientPort++) {
    const flow = {
      address: addressOf(0),
      client: addressOf(Math.floor(Math.sqrt(clientPort))),
      clientPort,
      port: clientPort % 7,
    };
    tally.onUdp(flow);
    summary.add({ key: udpKey(flow), openedAtMs: 0 });
  }
  expect(tally.groups).toEqual({ ...summary.groups(), ages: [] });
});

test("a cut takes each socket once, the longest silent first", () => {
  const queue = new SocketQueue();
  const cookies = Array.from({ length: 3_001 }, (_, index) => (7 * index) % 3_001);
  for (const cookie of cookies) queue.add(rowOf(cookie), cookie * 1_000_000);
  const taken = [0, 1, 2_000, 2_000].flatMap((count) => queue.take(count));
  expect(taken.map(({ cookie }) => Number(cookie))).toEqual(cookies.toSorted((one, other) => other - one));
});

describe("a verdict about a sample", () => {
  const confirmed = (confirmation: Confirmation, ...rows: SocketRow[]): number[] => {
    for (const row of rows) confirmation.visit(row);
    return confirmation.confirmed().map(({ cookie }) => Number(cookie));
  };
  const waits = { unread: 10, receivedAgoMs: 2_000 };
  const hung = (...rows: SocketRow[]) =>
    confirmed(confirmHung([rowOf(1).toSocket()], 1_900, 5_000), rowOf(1, waits), ...rows);
  const stalls = { unanswered: 3, sentAgoMs: 500 };
  const lost = (...rows: SocketRow[]) =>
    confirmed(confirmLost([rowOf(1).toSocket()], 2_000), rowOf(1, stalls), ...rows);

  test("covers a hung server's other clients that have sent since the move", () => {
    expect(hung(rowOf(2, waits), rowOf(3), rowOf(4, { unread: 10 }), rowOf(5, { ...waits, port: 81 }))).toEqual([1, 2]);
  });

  test("is dropped if the server has served a client outside the sample (Z19)", () => {
    expect(hung(rowOf(2, { sentAgoMs: 100 }))).toEqual([]);
    expect(hung(rowOf(2, { receivedAgoMs: 100 }))).toEqual([]);
  });

  test("covers a client's other connections whose replies the holder has lost too", () => {
    expect(
      lost(rowOf(2, stalls), rowOf(3, { ...stalls, sentAgoMs: 3_000 }), rowOf(4, { ...stalls, client: 2 })),
    ).toEqual([1, 2]);
  });

  test("is dropped if replies reach that client, or most others", () => {
    expect(lost(rowOf(2, { sentAgoMs: 100 }))).toEqual([]);
    expect(lost(...Array.from({ length: 20 }, (_, index) => rowOf(2 + index, { client: 2, sentAgoMs: 100 })))).toEqual(
      [],
    );
  });
});

test("a command takes a running agent's large count, and otherwise lists for itself (Z19)", () => {
  const directory = { stateDirectory: mkdtempSync(join(tmpdir(), "baton-counts-")) };
  onTestFinished(() => rmSync(directory.stateDirectory, { recursive: true }));
  const tallyOf = (flows: number): Tally => {
    const tally = new Tally(entry);
    for (let port = 0; port < flows; port++) tally.onUdp({ ...entry, client: entry.address, clientPort: port, port });
    return tally;
  };
  const file = new CountsFile(directory);
  let seconds = 0;
  const publish = (flows: number) =>
    file.publish([entry], { of: () => "draining", tally: () => tallyOf(flows) }, 1_000 * seconds++);
  const kernel = {
    isResting: () => false,
    count: (entries: readonly unknown[]) => new Map(entries.map(() => [entry.address, tallyOf(7)])),
  };
  const read = (): number => sumOf(new CountReader(directory, systemClock).read(kernel, [entry]).counts);
  const path = countsPath(directory);
  const change = (fields: object) =>
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, "utf8")), ...fields }));
  const events = [
    () => publish(0),
    () => file[Symbol.dispose](),
    () => change({ uptimeMs: 0 }),
    () => change({ boot: "earlier" }),
    () => writeFileSync(path, ""),
  ];
  for (const event of events) {
    publish(3_000);
    expect(read()).toBe(3_000);
    event();
    expect(read()).toBe(7);
  }
});
