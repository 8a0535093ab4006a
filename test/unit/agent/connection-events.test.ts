/** What a reader gets for connections that the flow table does not have: their events, or a gap. */

import { pino } from "pino";
import { describe, expect, it, onTestFinished } from "vitest";
import { ConnectionEvents, type ConnectionEventsParts } from "../../../src/agent/connections/connection-events.ts";
import type { Run } from "../../../src/agent/connections/run-file.ts";
import { FloatingFlows } from "../../../src/agent/floating/flows.ts";
import { FlowObserver } from "../../../src/agent/flows/flow-observer.ts";
import { type ConnectionEvent, connectionBatch } from "../../../src/core/api/connection-events.ts";
import { SideFlows } from "../../../src/core/connections/side-flows.ts";
import { Layouts } from "../../../src/core/flow/layouts.ts";
import { type ConntrackRecord, reversed, type Tuple } from "../../../src/core/flow/observe.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { connectionMark, defaultMarkMask, type MarkLayout, markLayout } from "../../../src/host/dataplane/nft/mark.ts";
import { bypassesTracking } from "../../../src/host/dataplane/nft/virtual-services.ts";
import { lookupsOf } from "../../support/lookups.ts";
import { MemoryEventStream } from "../../support/memory-event-stream.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { agentState, ip, plain } from "../host/dataplane/agent-states.ts";

const [own, floating, peer] = [ip("10.77.0.11"), ip("192.0.2.100"), ip("198.51.100.2")];
const marks = markLayout(defaultMarkMask) as MarkLayout;
const stateOf = (generation: bigint) => agentState([{ ...plain, private: own, generation }], []);

function entry(original: Tuple, more: Partial<ConntrackRecord>): ConntrackRecord {
  return { event: "update", protocol: "udp", original, reply: reversed(original), status: 6, mark: 0, id: 1, ...more };
}

const datagram = (destinationPort: number, more: Partial<ConntrackRecord> = {}, destination = floating) =>
  entry({ source: peer, sourcePort: 40_000, destination, destinationPort }, more);
const ownOpen = (tcpState: ConntrackRecord["tcpState"], status = 6) =>
  entry(
    { source: own, sourcePort: 40_000, destination: peer, destinationPort: 443 },
    { protocol: "tcp", tcpState, status, mark: connectionMark(marks, "new", 2n) },
  );

async function start(
  addresses: readonly FloatingAddress[] = [],
  saved?: Run,
  countBytes?: boolean,
  stream = new MemoryEventStream(),
) {
  const [clock, stop] = [new SimulatedClock(), new AbortController()];
  // A later run begins after the last one.
  if (saved?.confirmed?.length) clock.jump(60_000);
  const common = { instance: "vm-a", clock, log: pino({ enabled: false }) };
  const kernel = { isSubscribed: true, hasUntracked: false, added: [] as string[], countsBytes: false };
  const [events, tracked]: [ConnectionEvent[], unknown[]] = [[], []];
  const runs: Run[] = [];
  const nothing = async () => undefined;
  const none = async () => [];
  stream.onPublish = (data) => events.push(...connectionBatch.parse(JSON.parse(Buffer.from(data).toString())).events);
  const stores = {
    bus: stream,
    file: { read: () => saved, write: async (run: Run) => runs.push(run) },
  } as unknown as Pick<ConnectionEventsParts, "bus" | "file" | "trackers">;
  const connections: ConnectionEvents = new ConnectionEvents({
    ...common,
    ...stores,
    bufferBytes: 65_536,
    countBytes,
    observer: () => observer,
    host: {
      kernel: "boot",
      readEvents: async () => kernel.isSubscribed,
      isSubscribed: () => kernel.isSubscribed,
      isTracking: () => kernel.isSubscribed && !kernel.hasUntracked,
      countsTraffic: () => false,
      readEntry: () => undefined,
      readEntries: () => [],
      listenerPorts: () => new Set(),
      monotonicOriginMs: 0,
      prepare(needs) {
        kernel.countsBytes = needs?.countsBytes === true;
        return kernel.added.splice(0).length > 0;
      },
    },
  });
  const kernelReader = { *udpFlows() {}, holds: () => true, keysIn: () => undefined, addressesIn: () => undefined };
  const sink = { adopt: nothing, snapshot: none, snapshotShard: none, barrier: none, forwards() {}, speakFor() {} };
  const observer = new FlowObserver({
    ...common,
    ...{ shards: 1, layouts: new Layouts(1), flowsMax: 1, marks, connections },
    listings: { walk: nothing },
    lookups: lookupsOf(),
    listed: new FloatingFlows(() => addresses, { walk: nothing }, kernelReader),
    sink: { ...sink, change: (flow) => tracked.push(flow) },
  });
  observer.watch(stateOf(2n));
  const running = connections.run(stop.signal);
  onTestFinished(() => {
    stop.abort();
    return running;
  });
  await clock.advance(30_500);
  /** Hands the records to the observer, and lets two ticks pass. Returns a word for each event so far. */
  const feed = async (...records: ConntrackRecord[]): Promise<string[]> => {
    observer.onConnections(records);
    await clock.advance(4_000);
    return events.map((each) => (each.event === "gap" ? each.cause : each.event === "closed" ? each.end : "opened"));
  };
  const isInGap = (ms: number): boolean =>
    events.some((each) => each.event === "gap" && Date.parse(each.from) <= ms && ms <= Date.parse(each.to));
  return { clock, kernel, connections, observer, events, tracked, runs, feed, isInGap };
}

describe("gaps", () => {
  it("cover a pause of tracking from its beginning to its end", async () => {
    const { clock, kernel, connections, feed, isInGap } = await start();
    const fromMs = clock.nowMs();
    kernel.isSubscribed = false;
    connections.miss("tracking-paused");
    expect(await feed()).toEqual(["tracking-paused"]);
    await clock.advance(86_000);
    kernel.isSubscribed = true;
    await clock.advance(120_000);
    expect(await feed()).toHaveLength(3);
    for (let ms = 0; ms <= 90_000; ms += 500) expect(isInGap(fromMs + ms)).toBe(true);
    expect([fromMs - 3_000, fromMs + 93_000].map(isInGap)).toEqual([false, false]);
  });

  it("cover the time until the kernel tracks a new floating address", async () => {
    const { clock, kernel, feed, isInGap } = await start();
    const addedMs = clock.nowMs();
    kernel.added.push(floating);
    expect(await feed()).toEqual(["tracking-paused"]);
    expect([addedMs - 3_000, addedMs, addedMs + 3_000].map(isInGap)).toEqual([false, true, false]);
  });

  it("begin before the agent has noticed an untracked port", async () => {
    const { clock, kernel, feed, isInGap } = await start();
    const firstPacketMs = clock.nowMs();
    expect(await feed()).toEqual([]);
    kernel.hasUntracked = true;
    expect(await feed()).toEqual(["tracking-paused"]);
    expect(isInGap(firstPacketMs)).toBe(true);
  });

  it("stand for a flow that the full table refuses", async () => {
    const { clock, feed, isInGap } = await start();
    const atMs = clock.nowMs();
    expect(await feed(datagram(1, {}, own), datagram(2, {}, own))).toEqual(["opened", "buffer-full"]);
    expect(isInGap(atMs)).toBe(true);
  });

  it("cover the events that NATS has lost while the agent did not run (T17)", async () => {
    const stream = new MemoryEventStream();
    const first = await start([], undefined, undefined, stream);
    const lostMs = first.clock.nowMs();
    await first.feed(datagram(1, {}, own));
    await first.clock.advance(20_000);
    stream.messages.length = 0;
    const next = await start([], { ...(first.runs.at(-1) ?? expect.fail()), isRecovered: false }, undefined, stream);
    const [gap] = next.events.flatMap((event) => (event.event === "gap" && event.cause === "stream-lost" ? event : []));
    expect([Date.parse(gap?.from ?? "") <= lostMs, Date.parse(gap?.to ?? "") >= lostMs]).toEqual([true, true]);
  });

  it("come within a minute for a quiet address, although the connection to NATS has lasted (T17)", async () => {
    const stream = new MemoryEventStream();
    const { clock, feed, isInGap } = await start([], undefined, undefined, stream);
    const lostMs = clock.nowMs();
    await feed(datagram(1, {}, own));
    stream.messages.length = 0;
    await clock.advance(60_000);
    expect([await feed(), isInGap(lostMs)]).toEqual([["opened", "stream-lost"], true]);
  });

  it.each([
    [true, true, false],
    [true, false, true],
    [false, true, true],
  ])("are due for IPVS with NAT %s and tracking %s: %s", (translates, isTracked, isDue) => {
    const servers = [{ address: own, port: 80, translates }];
    expect(bypassesTracking([{ service: { mark: 1 }, servers }], isTracked)).toBe(isDue);
  });
});

describe.each([300_000, -300_000, -3_000])("a step of the clock by %d ms (T13)", (stepMs) => {
  it("changes no duration", async () => {
    const { clock, feed, events } = await start();
    for (const step of [stepMs, 0]) {
      await feed(datagram(1, {}, own));
      clock.jump(step);
      await feed(datagram(1, { event: "destroy" }, own));
    }
    expect(events).toMatchObject([{}, { durationMs: 4_000 }, {}, { durationMs: 4_000 }]);
    expect(Date.parse(events[1]?.at ?? "") - Date.parse(events[0]?.at ?? "")).toBe(4_000 + stepMs);
  });

  it("leaves in a gap every time that the clock has shown during it", async () => {
    const { clock, kernel, connections, feed, isInGap } = await start();
    const shown: number[] = [];
    kernel.isSubscribed = false;
    connections.miss("tracking-paused");
    for (let second = 0; second < 20; second++) {
      if (second === 10) clock.jump(stepMs);
      shown.push(clock.nowMs());
      await clock.advance(1_000);
    }
    kernel.isSubscribed = true;
    await feed();
    expect(shown.filter((ms) => !isInGap(ms))).toEqual([]);
  });
});

it("the agent makes the kernel count bytes, unless its last run was of version 0.5.0 or a setting says otherwise", async () => {
  const old = { kernel: "boot", addresses: [], isRecovered: false, completeUntilMs: 0 };
  const [fresh, upgraded] = [await start(), await start([], old)];
  const later = [
    await start([], { ...old, ...fresh.runs.at(-1), isRecovered: false }),
    await start([], { ...old, ...upgraded.runs.at(-1), isRecovered: false }),
  ];
  const set = [await start([], old, true), await start([], undefined, false)];
  const counts = [fresh, upgraded, ...later, ...set].map(({ kernel }) => kernel.countsBytes);
  expect(counts).toEqual([true, false, true, false, true, false]);
});

describe("a connection that a source opens during its drain", () => {
  it("has both events at its end, unless it is refused, and the trackers don't learn it", async () => {
    const { feed, events, tracked } = await start();
    await feed(ownOpen("SYN_SENT", 0), ownOpen("CLOSE", 0), ownOpen("SYN_SENT", 0), ownOpen("ESTABLISHED"));
    expect(await feed(ownOpen("FIN_WAIT"), ownOpen("TIME_WAIT"), ownOpen("CLOSE"))).toEqual(["opened", "closed"]);
    expect(events[1]).toMatchObject({
      address: plain.address,
      port: 40_000,
      peerPort: 443,
      durationMs: 4_000,
      direction: "out",
    });
    expect(tracked).toEqual([]);
  });

  it.each([true, false])("counts once if the address returns (in the flow table: %s)", async (entersTable) => {
    const { feed, observer } = await start();
    await feed(ownOpen("ESTABLISHED"));
    observer.watch(stateOf(3n));
    if (entersTable) await feed(ownOpen("ESTABLISHED"));
    expect(await feed(ownOpen("TIME_WAIT"))).toEqual(["opened", "closed"]);
  });

  it("ends with the drain", async () => {
    const { feed, observer } = await start();
    await feed(ownOpen("ESTABLISHED"));
    observer.watch(agentState([], []));
    expect(await feed()).toEqual(["opened", "unknown"]);
  });

  it("lies in the gap if its end may be lost", async () => {
    const { clock, feed, observer, isInGap } = await start();
    const openedAtMs = clock.nowMs();
    await feed(ownOpen("ESTABLISHED"));
    observer.onOverflow();
    expect(await feed()).toEqual(["kernel-overflow"]);
    expect(isInGap(openedAtMs)).toBe(true);
  });
});

it("DNS and left-out UDP ports of a floating address have events, and the trackers don't learn them", async () => {
  const { feed, events, tracked } = await start([{ address: floating, peers: [], except: ["udp/123"] }]);
  await feed(datagram(53, { status: 0 }), datagram(53, { event: "destroy", status: 0 }));
  const lives = [53, 123, 443].flatMap((port) => [datagram(port), datagram(port, { event: "destroy" })]);
  expect(await feed(...lives)).toEqual(["opened", "timed-out", "opened", "timed-out"]);
  expect(events).toMatchObject([53, 53, 123, 123].map((port) => ({ address: floating, port })));
  expect(tracked).toEqual([]);
});

it("side flows are bounded", () => {
  const flows = new SideFlows(2);
  const add = (peerPort: number): boolean => {
    const key = { address: floating, protocol: "udp", peer, port: 53, peerPort } as const;
    return flows.add({ key, openedAtMs: 0, steadyMs: 0, direction: "in", isFound: false });
  };
  expect([1, 2, 1, 3].map(add)).toEqual([true, true, true, false]);
  expect(flows.takeExcept([]).length).toBe(2);
  expect(add(3)).toBe(true);
});

it("a connection whose opening gets a later time for its id does not end before that time (T13)", async () => {
  const { clock, connections, events, feed } = await start();
  const key = { protocol: "tcp", address: floating, port: 443, peer, peerPort: 40_000 } as const;
  const listed = connections.log.begin(key, clock.nowMs(), "in");
  const queued = connections.log.begin(key, listed.openedAtMs - 500, "in");
  connections.log.opened(key, queued, false);
  connections.log.closed(key, queued, "reset", { ...ownOpen("CLOSE"), atMs: listed.openedAtMs - 490 });
  await feed();
  expect(events).toMatchObject([{ event: "opened" }, { event: "closed", at: events[0]?.at, durationMs: 0 }]);
});
