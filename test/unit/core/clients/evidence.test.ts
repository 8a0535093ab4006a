/** Plays the notes of two kernels through the code of a pair, which has a cluster's judgement and the peers' messages. */
import { describe, expect, it } from "vitest";
import { type ClientOutcome, outcomeOf } from "../../../../src/core/clients/judgement.ts";
import {
  type NotedVisit,
  reportedVisitsMax,
  type ServedVisit,
  sampleOf,
  type Visit,
  type VisitEvent,
} from "../../../../src/core/clients/visits.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Port } from "../../../../src/core/flow/port.ts";
import type { PortRange } from "../../../../src/core/flow/port-range.ts";
import { AddressClients } from "../../../../src/floating/clients/address-clients.ts";
import { lastRound, roundEnd, roundStart } from "../../../../src/floating/clients/messages.ts";

const ip = (last: number) => `10.0.${last >> 8}.${last & 255}` as IpAddress;
const visit = (last: number, port: Port = "tcp/80"): Visit => ({ client: ip(last), port });
const [client, stranger, resolver] = [visit(1), visit(2), visit(1, "udp/53")];
const served = ["answered", "completed"] as const;
const seconds = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => (from + n) * 1_000 + 100);
const always = seconds(0, 12);

/** A sender asks at these times after the move, and each time meets these events. */
type Traffic = readonly [Visit, timesMs: readonly number[], ...VisitEvent[]];

interface Scene {
  readonly source?: readonly Traffic[];
  readonly target?: readonly Traffic[];
  readonly connected?: readonly ServedVisit[];
  readonly listensFromMs?: number;
  readonly isAnnounced?: boolean;
  readonly hasOlderPeer?: boolean;
}

function notesAt(traffic: readonly Traffic[], nowMs: number): NotedVisit[] {
  const noted = new Map<Visit, NotedVisit>();
  for (const [who, timesMs, ...events] of traffic) {
    const asked = timesMs.findLast((atMs) => atMs <= nowMs);
    if (asked === undefined) continue;
    const met = Object.fromEntries(events.map((event) => [event, asked]));
    noted.set(who, { ...who, atMs: { ...noted.get(who)?.atMs, ...met, asked } });
  }
  return [...noted.values()];
}

/** Each change of the outcome after the move, at the source and at the target. */
function play(scene: Scene): (ClientOutcome & { atMs: number })[][] {
  const { connected = [client, resolver], listensFromMs = 0, isAnnounced = true } = scene;
  const hosts = (["source", "target"] as const).map((role) => ({
    role,
    clients: new AddressClients(ip(100), role === "source", -3_000),
    changes: [] as (ClientOutcome & { atMs: number })[],
  }));
  let sent: readonly number[] = [];
  for (let nowMs = -3_000; nowMs <= 12_000; nowMs += 100)
    for (const { role, clients, changes } of hosts) {
      const { numbers, judgement } = clients.conclude({
        isHolder: nowMs < 0 === (role === "source"),
        noted: notesAt(scene[role] ?? [], nowMs),
        listening: nowMs >= listensFromMs ? ["tcp/22", "tcp/80", "udp/53"] : [],
        listServed: () => connected,
        rounds: new Map([[ip(11), new Set(scene.hasOlderPeer ? [] : [roundStart, ...sent])]]),
        isAnnounced,
        nowMs,
      });
      sent = numbers;
      const now = judgement && outcomeOf(judgement);
      if (now !== undefined && now.outcome !== changes.at(-1)?.outcome) changes.push({ ...now, atMs: nowMs });
    }
  return hosts.map(({ changes }) => changes);
}

const others = [3, 4].map((last): Traffic => [visit(last), always, ...served]);
const crowd = (first: number): Visit[] => Array.from({ length: 8 }, (_, index) => visit(first + index));
const stream = crowd(20).map((who) => ({ ...who, hasEnded: true }));
const newcomers = crowd(40).map((who): Traffic => [who, always]);

describe("the clients of a move", () => {
  it.each<[string, Scene, string, number]>([
    ["no client", {}, "none", 400],
    ["a served client", { target: [[client, always, ...served]] }, "served", 400],
    ["a dropped stranger", { target: [[stranger, always]] }, "unproven", 400],
    ["a refused stranger", { target: [[stranger, always, "refused"]] }, "unproven", 400],
    ["a client at a port that both hosts close", { target: [[visit(1, "tcp/22"), always]] }, "unproven", 400],
    ["forged SYNs with a client's address", { target: [[client, always, "answered"]] }, "unproven", 400],
    ["a scanner that keeps sending to the source", { source: [[stranger, always, "answered"]] }, "none", 400],
    [
      "a client that the source had banned",
      { source: [[client, [-900]]], target: [[client, always]] },
      "unproven",
      400,
    ],
    [
      "a client that the target limits",
      {
        target: [
          [client, [100], ...served],
          [client, seconds(1, 9)],
        ],
      },
      "served",
      400,
    ],
    ["one banned client among others", { target: [[client, always], ...others] }, "served", 400],
    ["a UDP server that never answers", { target: [[resolver, always, "entered", "admitted"]] }, "unproven", 400],
    ["an old UDP flow that the target forwards", { target: [[resolver, always]] }, "unproven", 400],
    ["many strangers at a port with lasting connections", { connected: crowd(20), target: newcomers }, "unproven", 400],
    [
      "many strangers at a busy port that the source guards",
      { connected: stream, source: [[stranger, [-100]]], target: newcomers },
      "unproven",
      400,
    ],
    [
      "many strangers beside one served client",
      { connected: stream, target: [...newcomers, [client, [100], ...served]] },
      "served",
      400,
    ],
    ["one lost SYN", { target: [[client, [100]]] }, "unproven", 3_700],
    [
      "a server that binds late",
      {
        listensFromMs: 3_000,
        target: [
          [client, seconds(0, 2), "refused"],
          [client, [3_100], ...served],
        ],
      },
      "served",
      3_200,
    ],
    [
      "a lost first announcement",
      { source: [[client, seconds(0, 4), ...served]], target: [[client, [5_100], ...served]] },
      "served",
      6_600,
    ],
    ["routes that converge slowly", { isAnnounced: false, source: [[client, always, ...served]] }, "none", 1_800],
  ])("never fail with %s (V30)", (_, scene, outcome, atMs) => {
    const changes = [{ outcome: "pending" }, { outcome, atMs, ports: [] }];
    expect(play(scene)).toMatchObject([changes, changes]);
  });

  it.each<[string, Scene, string, Port]>([
    ["a closed firewall", { target: [[client, always]] }, "unanswered", "tcp/80"],
    [
      "a firewall that admits only a monitor",
      {
        target: [
          [client, always],
          [stranger, always, ...served],
        ],
      },
      "unanswered",
      "tcp/80",
    ],
    [
      "a rare client without an open connection",
      { connected: [], source: [[client, [-100], ...served]], target: [[client, [900, 1_900]]] },
      "unanswered",
      "tcp/80",
    ],
    ["first-time clients of a busy port", { connected: stream, target: newcomers }, "unanswered", "tcp/80"],
    ["resets", { target: [[client, always, "refused"]] }, "refused", "tcp/80"],
    ["dropped datagrams", { target: [[resolver, always, "entered"], ...others] }, "unanswered", "udp/53"],
    [
      "no UDP server",
      { listensFromMs: Infinity, target: [[resolver, [100], "entered", "admitted"]] },
      "refused",
      "udp/53",
    ],
    ["dropped announcements", { source: [[stranger, always, ...served]] }, "at-source", "tcp/80"],
    ["dropped announcements and a pause", { source: [[client, seconds(0, 2), ...served]] }, "at-source", "tcp/80"],
  ])("are pending until they fail with %s (V30, V31)", (_, scene, outcome, port) => {
    const changes = [{ outcome: "pending" }, { outcome, ports: [port] }];
    expect(play(scene)).toMatchObject([changes, changes]);
  });

  it("are unknown at once beside an older agent", () => {
    const changes = [{ outcome: "unknown", atMs: 0 }];
    expect(play({ hasOlderPeer: true, target: [[client, always]] })).toMatchObject([changes, changes]);
  });

  it("are pending for at most 10 s (V31)", () => {
    const target = always.map((atMs, index): Traffic => [visit(index), [atMs]]);
    expect(play({ target, connected: target.map(([who]) => who) })[0]?.[1]).toMatchObject({
      outcome: "unproven",
      atMs: 10_000,
    });
  });
});

it("an ignored port hides no failure at another one", () => {
  const findings = [
    { port: "tcp/22", outcome: "refused" },
    { port: "tcp/80", outcome: "unanswered" },
  ] as const;
  expect(outcomeOf({ findings, otherwise: "served" }, ["tcp/22" as PortRange])).toEqual({
    outcome: "unanswered",
    ports: ["tcp/80"],
  });
});

it("a sample has the rare port too, and does not depend on the order", () => {
  const visits = [...Array.from({ length: 5_000 }, (_, last) => visit(last)), resolver];
  expect(sampleOf(visits)).toHaveLength(reportedVisitsMax);
  expect(sampleOf(visits)).toContain(resolver);
  expect(sampleOf(visits.toReversed())).toEqual(sampleOf(visits));
});

it("a peer's round counts once it is complete, and without the numbers of the one before", () => {
  const agesMs = new Map([
    [1, 104],
    [roundEnd, 104],
    [roundStart, 4],
    [2, 4],
  ]);
  expect(lastRound(agesMs)).toBeUndefined();
  expect(lastRound(agesMs.set(roundEnd, 0))).toEqual(new Set([roundStart, 2, roundEnd]));
});
