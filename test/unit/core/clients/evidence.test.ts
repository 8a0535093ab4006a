/** Plays the notes of two kernels through the code of a pair, which has a cluster's judgement and the peers' messages. */
import { describe, expect, it } from "vitest";
import { AttemptCounter } from "../../../../src/core/clients/attempt-counter.ts";
import type { AttemptNotes, Sender } from "../../../../src/core/clients/attempts.ts";
import { BaselineWatch } from "../../../../src/core/clients/baseline.ts";
import { chanceOfAtLeast, chanceOfAtMost } from "../../../../src/core/clients/binomial.ts";
import { type ClientOutcome, judgeWithoutBaseline, outcomeOf } from "../../../../src/core/clients/judgement.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Port } from "../../../../src/core/flow/port.ts";
import type { PortRange } from "../../../../src/core/flow/port-range.ts";
import { AddressClients } from "../../../../src/floating/clients/address-clients.ts";
import { type Message, messageIn, numbersOf } from "../../../../src/floating/clients/messages.ts";

const ip = (last: number) => `10.0.${last >> 8}.${last & 255}` as IpAddress;
const at = (last: number, port: Port = "tcp/80"): Sender => ({ sender: ip(last), port });
const [client, stranger, resolver, guesser] = [at(1), at(2), at(1, "udp/53"), at(3, "tcp/22")];
const listening: Port[] = ["tcp/22", "tcp/80", "udp/53"];
const every = (stepMs: number, fromMs = 100, untilMs = 12_000) =>
  Array.from({ length: Math.ceil((untilMs - fromMs) / stepMs) }, (_, index) => fromMs + index * stepMs);
const [always, often, before] = [every(1_000), every(200), every(200, -2_900, 0)];

/** A sender, or a new one each time, comes at these times after the move, and meets this. */
type Traffic = readonly [
  Sender | "visitors",
  timesMs: readonly number[],
  "answered" | "waiting" | "rejected" | "open" | "abandoned",
];

interface Scene {
  readonly source?: readonly Traffic[];
  readonly target?: readonly Traffic[];
  /** The senders of the source's open connections. */
  readonly connected?: readonly Sender[];
  readonly listensFromMs?: number;
  readonly hasOlderPeer?: boolean;
}

function attemptsOf(traffic: readonly Traffic[], nowMs: number) {
  return traffic.flatMap(([who, timesMs, result], row) =>
    timesMs
      .filter((atMs) => atMs <= nowMs)
      .map((atMs) => ({ ...(who === "visitors" ? at(4_000 + atMs) : who), id: `${row} ${atMs}`, atMs, result })),
  );
}

function notesAt(traffic: readonly Traffic[], nowMs: number): AttemptNotes {
  const all = attemptsOf(traffic, nowMs);
  const recent = (wanted: string) => all.filter(({ result, atMs }) => result === wanted && nowMs - atMs < 5_000);
  const answered = Map.groupBy(
    all.filter(({ result }) => result === "answered"),
    ({ port }) => port,
  );
  return {
    answered: new Map(Array.from(answered, ([port, { length }]) => [port, length])),
    ...{ waiting: recent("waiting"), rejected: recent("rejected"), open: recent("open"), isOverflowing: false },
    reachedAgoMs: all.length === 0 ? undefined : nowMs - Math.max(...all.map(({ atMs }) => atMs)),
  };
}

/** Each change of the outcome after the move, at the source and at the target. */
function play(scene: Scene): (ClientOutcome & { atMs: number })[][] {
  const { connected = [client, resolver, guesser], listensFromMs = 0 } = scene;
  const hosts = (["source", "target"] as const).map((role) => ({
    role,
    clients: new AddressClients(ip(100), role === "source", -3_000),
    changes: [] as (ClientOutcome & { atMs: number })[],
  }));
  let sent: Message = {};
  for (let nowMs = -3_000; nowMs <= 12_000; nowMs += 100)
    for (const { role, clients, changes } of hosts) {
      const traffic = scene[role] ?? [];
      const served = () => attemptsOf(traffic, nowMs).filter(({ result }) => result === "answered");
      const { news = {}, judgement } = clients.conclude({
        isHolder: nowMs < 0 === (role === "source"),
        notes: () => notesAt(traffic, nowMs),
        listening: nowMs >= listensFromMs || role === "source" ? listening : [],
        past: () => [...connected, ...served()].map(({ sender, port }) => ({ sender, port, count: 1 })),
        arrivals: () => new Map(served().map(({ port, atMs }) => [port, nowMs - atMs])),
        messages: new Map(scene.hasOlderPeer ? [] : [[ip(11), sent]]),
        nowMs,
      });
      sent = messageIn(new Map(numbersOf({ [ip(100)]: news }).map((value) => [value, 0]))) as Message;
      const now = judgement && outcomeOf(judgement);
      if (now !== undefined && now.outcome !== changes.at(-1)?.outcome) changes.push({ ...now, atMs: nowMs });
    }
  return hosts.map(({ changes }) => changes);
}

const stream: Traffic = ["visitors", before, "answered"];

describe("the clients of a move", () => {
  it.each<[string, Scene, string, number]>([
    ["no client", {}, "none", 400],
    ["one answered client", { target: [[client, [100], "answered"]] }, "unproven", 400],
    [
      "a client that came before the agent noticed the move",
      { target: [[client, [-200], "answered"]] },
      "unproven",
      400,
    ],
    ["a stream of answered clients", { source: [stream], target: [["visitors", often, "answered"]] }, "served", 1_400],
    ["a server that keeps its connections open", { target: [[client, often, "open"]] }, "served", 4_900],
    ["a dropped stranger", { connected: [], target: [[stranger, always, "waiting"]] }, "unproven", 400],
    ["a refused stranger", { target: [[stranger, always, "rejected"]] }, "unproven", 400],
    ["forged SYNs with a client's address", { target: [[client, always, "abandoned"]] }, "unproven", 400],
    ["a scanner that keeps sending to the source", { source: [[stranger, always, "abandoned"]] }, "none", 400],
    [
      "many strangers at a port with lasting connections",
      { target: [["visitors", often, "rejected"]] },
      "unproven",
      400,
    ],
    [
      "a client that the source had banned",
      { source: [[client, before, "waiting"]], target: [[client, often, "rejected"]] },
      "unproven",
      400,
    ],
    [
      "a UDP server that never answers",
      { connected: [], source: [[resolver, before, "waiting"]], target: [[resolver, often, "waiting"]] },
      "unproven",
      400,
    ],
    [
      "a server that binds late",
      {
        listensFromMs: 4_000,
        target: [
          [client, every(200, 100, 3_900), "rejected"],
          [client, every(50, 4_010), "answered"],
        ],
      },
      "served",
      4_500,
    ],
    [
      "a lost first announcement",
      {
        source: [[client, every(1_000, -1_900, 5_000), "answered"]],
        target: [[client, every(100, 5_100), "answered"]],
      },
      "served",
      6_600,
    ],
  ])("never fail with %s (V30)", (_, scene, outcome, atMs) => {
    const changes = [{ outcome: "pending" }, { outcome, atMs, ports: [] }];
    expect(play(scene)).toMatchObject([changes, changes]);
  });

  it.each<[string, Scene]>([
    [
      "one banned sender among many",
      {
        source: [stream],
        target: [
          ["visitors", often, "answered"],
          [guesser, always, "rejected"],
        ],
      },
    ],
    [
      "a scan that begins in the drain",
      {
        source: [stream],
        target: [
          [client, often, "answered"],
          ["visitors", often, "waiting"],
        ],
      },
    ],
    [
      "a rate limit on both hosts",
      {
        source: [
          [client, before, "answered"],
          [client, before, "rejected"],
        ],
        target: [
          [client, often, "answered"],
          [client, often, "rejected"],
        ],
      },
    ],
    [
      "a server that restarts",
      {
        source: [stream],
        target: [
          [client, every(20, 100, 1_000), "rejected"],
          [client, every(20, 1_000), "answered"],
        ],
      },
    ],
  ])("go on with %s (V30)", (_, scene) => {
    for (const changes of play(scene)) expect(changes.flatMap(({ ports }) => ports)).toEqual([]);
  });

  it.each<[string, Scene, string, Port]>([
    ["a closed firewall", { target: [[client, always, "waiting"]] }, "unanswered", "tcp/80"],
    [
      "a firewall that drops one of two busy networks",
      {
        target: [
          [client, every(20), "waiting"],
          [at(9), every(20), "answered"],
        ],
      },
      "unanswered",
      "tcp/80",
    ],
    ["the single attempt of a rare client", { target: [[client, [200], "waiting"]] }, "unanswered", "tcp/80"],
    [
      "a firewall that admits only a monitor",
      {
        source: [stream],
        target: [
          ["visitors", often, "waiting"],
          [stranger, always, "answered"],
        ],
      },
      "unanswered",
      "tcp/80",
    ],
    [
      "a server that closes without data",
      { source: [stream], target: [["visitors", often, "rejected"]] },
      "refused",
      "tcp/80",
    ],
    [
      "unanswered datagrams",
      {
        target: [
          [resolver, often, "waiting"],
          [client, always, "answered"],
        ],
      },
      "unanswered",
      "udp/53",
    ],
    ["no UDP server", { listensFromMs: Infinity, target: [[resolver, [200], "waiting"]] }, "refused", "udp/53"],
    ["dropped announcements", { source: [[stranger, every(1_000, -1_900), "answered"]] }, "at-source", "tcp/80"],
    [
      "dropped announcements and a pause",
      { source: [[client, every(1_000, -1_900, 3_000), "answered"]] },
      "at-source",
      "tcp/80",
    ],
  ])("are pending until they fail with %s (V30, V31)", (_, scene, outcome, port) => {
    const failure = { outcome, ports: [port] };
    for (const changes of play(scene))
      expect([...changes.slice(0, 2), changes.at(-1)]).toMatchObject([{ outcome: "pending" }, failure, failure]);
  });

  it("are unknown at once beside an older agent", () => {
    const changes = [{ outcome: "unknown", atMs: 0 }];
    expect(play({ hasOlderPeer: true, target: [[client, always, "waiting"]] })).toMatchObject([changes, changes]);
  });

  it("are pending for at most 10 s, and the outcome names those who fail (V31)", () => {
    expect(play({ source: [stream], target: [[stranger, often, "rejected"]] })[0]?.[1]).toMatchObject({
      ...{ outcome: "unproven", atMs: 10_000, counts: { answered: 0, failed: 50 } },
      failures: [{ port: "tcp/80", answered: 0, failed: 50, senders: [stranger.sender] }],
    });
  });
});

function counterAfter(traffic: readonly Traffic[], untilMs: number, listeningAt = (_: number) => listening) {
  const counter = new AttemptCounter(0);
  for (let nowMs = 0; nowMs <= untilMs; nowMs += 100) counter.note(notesAt(traffic, nowMs), listeningAt(nowMs), nowMs);
  return counter;
}

describe("a counter", () => {
  it("leaves out what the kernel had before, and continues when the kernel's counter begins anew", () => {
    const counter = new AttemptCounter(0);
    const waiting = [{ ...client, id: "earlier" }];
    for (const [nowMs, total] of [
      [0, 50],
      [1_000, 53],
      [2_000, 2],
    ] as const)
      counter.note({ ...notesAt([], nowMs), waiting, answered: new Map([["tcp/80", total]]) }, listening, nowMs);
    expect([counter.counts, counter.firstAnsweredMs]).toMatchObject([{ answered: 5, failed: 0 }, 1_000]);
  });

  it("forgets old attempts once it has enough new ones, and names few senders", () => {
    const traffic: Traffic[] = [
      ["visitors", every(10, 100, 2_000), "rejected"],
      [client, every(100, 2_000, 15_000), "answered"],
    ];
    expect(counterAfter(traffic, 2_000).counts.ports[0]?.failing).toHaveLength(16);
    expect(counterAfter(traffic, 15_000).counts).toMatchObject({
      failed: 190,
      ports: [{ failed: 0, answered: 100, failingMs: 0 }],
    });
  });

  it.each<[string, Traffic[], number, boolean]>([
    ["no client", [], 100, false],
    ["a few clients", [[client, always, "answered"]], 4_900, true],
    ["a few clients for 5 s", [[client, always, "answered"]], 5_000, false],
    ["some clients", [[client, often, "answered"]], 1_900, true],
    ["some clients for 2 s", [[client, often, "answered"]], 2_000, false],
    [
      "many clients, some of whom wait",
      [
        [client, every(2), "answered"],
        [client, every(5), "waiting"],
      ],
      300,
      true,
    ],
    ["many clients", [[client, every(2), "answered"]], 300, false],
  ])("lets a move wait for its baseline or not: %s", (_, traffic, nowMs, isShort) => {
    expect(new BaselineWatch(counterAfter(traffic, nowMs)).report(new Map(), nowMs).isShort).toBe(isShort);
  });
});

it.each<[string, Traffic[], Port[], string[]]>([
  ["nobody is answered", [[stranger, [100], "waiting"]], [], ["tcp/80 unanswered"]],
  [
    "several resets",
    [
      [stranger, [100, 200, 300], "rejected"],
      [guesser, [100], "answered"],
    ],
    [],
    ["tcp/80 refused"],
  ],
  [
    "a dropped stranger beside a served client",
    [
      [stranger, [100], "waiting"],
      [guesser, [100], "answered"],
    ],
    [],
    [],
  ],
  [
    "the same at a port that had clients",
    [
      [stranger, [100], "waiting"],
      [guesser, [100], "answered"],
    ],
    ["tcp/80"],
    ["tcp/80 unanswered"],
  ],
  [
    "a port that answers others",
    [
      [stranger, [100], "rejected"],
      [client, [100], "answered"],
    ],
    [],
    [],
  ],
  [
    "one closed stranger beside a served client",
    [
      [stranger, [100], "rejected"],
      [guesser, [100], "answered"],
    ],
    [],
    [],
  ],
  ["a UDP server that never answers", [[resolver, [100], "waiting"]], [], []],
  ["a UDP port without a server", [[at(1, "udp/9"), [100], "waiting"]], [], ["udp/9 refused"]],
])("without a baseline: %s (R31)", (_, traffic, used, findings) => {
  const { counts } = counterAfter(traffic, 2_000);
  expect(judgeWithoutBaseline(counts, used).map(({ port, outcome }) => `${port} ${outcome}`)).toEqual(findings);
});

it("one answer ends the failures of a quiet port after ten seconds (R31)", () => {
  const traffic: Traffic[] = [
    [client, [100, 200], "rejected"],
    [client, [1_000], "answered"],
  ];
  const failingMs = [9_000, 10_500].map((nowMs) => counterAfter(traffic, nowMs).counts.ports[0]?.failingMs);
  expect(failingMs).toEqual([8_900, 0]);
});

it("UDP flows that were open before the watch don't count for the baseline's rate", () => {
  const watch = new BaselineWatch(
    counterAfter(
      [
        [resolver, every(1, 100, 500), "answered"],
        [resolver, [1_500], "answered"],
      ],
      2_000,
    ),
  );
  watch.noteMove([], 2_000);
  expect(watch.report(new Map(), 2_000).ports[0]?.rate).toEqual({ answered: 1, countedMs: 1_250 });
});

it.each([
  { traffic: "is steady", watchedEveryMs: 250, rate: { answered: 79, countedMs: 19_750 } },
  { traffic: "has risen", watchedEveryMs: 40, rate: { answered: 48, countedMs: 2_000 } },
])("the baseline has the present rate if the traffic $traffic", ({ watchedEveryMs, rate }) => {
  const watch = new BaselineWatch(counterAfter([[client, every(watchedEveryMs, 100, 2_000), "answered"]], 2_000));
  const past = every(250, 0, 20_000).map((agoMs) => ({
    ...client,
    count: 1,
    ended: { agoMs, table: "sockets" as const },
  }));
  watch.noteMove(past, 2_000);
  expect(watch.report(new Map(), 2_000).ports[0]?.rate).toEqual(rate);
});

it("a server's start ends the failures of its port (R31)", () => {
  const { counts } = counterAfter([[client, [100], "rejected"]], 2_000, (nowMs) => (nowMs < 1_000 ? [] : listening));
  expect(judgeWithoutBaseline(counts, [])).toEqual([]);
});

it("failures at an ignored port are named, but fail no move", () => {
  const failure = { port: "tcp/80", answered: 0, failed: 9, senders: [ip(1)] } as const;
  const judgement = { findings: [{ ...failure, outcome: "refused" }], otherwise: "unproven" } as const;
  expect(outcomeOf(judgement, ["tcp/80" as PortRange])).toEqual({
    outcome: "unproven",
    ports: [],
    failures: [failure],
  });
});

it("an ignored port hides no failure at another one", () => {
  const failure = { answered: 1, failed: 9, senders: [ip(1)] };
  const findings = [
    { port: "tcp/22", outcome: "refused", ...failure },
    { port: "tcp/80", outcome: "unanswered", ...failure },
  ] as const;
  expect(outcomeOf({ findings, otherwise: "served" }, ["tcp/22" as PortRange])).toEqual({
    outcome: "unanswered",
    ports: ["tcp/80"],
    failures: [{ port: "tcp/80", ...failure }],
  });
});

it("the binomial chances are those of the tables", () => {
  expect(chanceOfAtMost(2, 10, 0.5)).toBeCloseTo(56 / 1_024);
  expect(chanceOfAtLeast(3, 3, 0.1)).toBeCloseTo(0.001, 6);
  expect(chanceOfAtMost(100_000, 1_000_000, 0.5)).toBeLessThan(1e-20);
});
