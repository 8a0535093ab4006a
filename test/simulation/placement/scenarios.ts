/** The placement scenarios: what happens to a cluster, and what must result from it. */

import { type CopyMove, moveText } from "../../../src/core/placement/move.ts";
import type { Random } from "../random.ts";
import type { Member, Wanted } from "./cluster.ts";
import { Content, type ContentOptions } from "./content.ts";
import { hostScenarios } from "./host-scenarios.ts";
import { type Context, copiesOf, minuteMs, type PlacementScenario, pass, secondMs } from "./scenario.ts";

const hourMs = 60 * minuteMs;
const shards = 32;
/**
 * Maximum number of times in half an hour that one half replaces the other half's epoch. Each time takes twice as long
 * as the one before.
 */
const turnsMax = 16;
const contentShards = 8;
/** Minimum numbers of completed changes, answered look-ups and lists for a meaningful run. */
const [settledMin, ownedMin, listedMin] = [20, 1_000, 1_000];
const hotShard = 7;
/**
 * Maximum number of moves of the hot shard's two copies in two hours. After each move, its holder has fewer other
 * shards.
 */
const hotMovesMax = 8;
const overloadMovesMax = 32;
const zones = ["north", "south", "east"];

/**
 * Returns costs of shards that differ by up to a factor of three. Together, they cause the load `load` on each of five
 * machines.
 */
function costs(random: Random, load: number): (shard: number) => number {
  const weights = Array.from({ length: shards }, () => 0.5 + random.next());
  const sum = weights.reduce((total, weight) => total + weight, 0);
  return (shard) => ((weights[shard] ?? 0) / sum) * ((5 * load) / 1.5);
}

function usual(random: Random, loss = 0.02): Wanted {
  return { shards, loss, deviation: 0.2, costOf: costs(random, 0.1 + 0.5 * random.next()) };
}

function join({ cluster, checks }: Context, numbers: readonly number[]): void {
  checks.cause();
  for (const number of numbers) cluster.join(`m${number}`, zones[number % zones.length] ?? "");
}

export const placementScenarios: readonly PlacementScenario[] = [
  {
    name: "steady",
    about: "five members whose loads deviate by up to 20%: no shard moves for an hour",
    wanted: (random) => usual(random),
    run: (context) => {
      join(context, [1, 2, 3, 4, 5]);
      pass(context, 15 * minuteMs);
      const sinceMs = context.cluster.nowMs;
      pass(context, hourMs);
      context.checks.movedNothingSince(sinceMs, "loads deviate only slightly");
      context.checks.isWhole();
    },
  },
  {
    name: "busy",
    about:
      "one member gets three times the load of the others: it hands over shards within 3 minutes, then nothing moves",
    wanted: (random) => ({ ...usual(random), costOf: costs(random, 0.16 + 0.1 * random.next()) }),
    run: (context) => {
      const { cluster, checks, figure } = context;
      join(context, [1, 2, 3, 4, 5]);
      pass(context, 15 * minuteMs);
      const busy = cluster.members.get("m2");
      if (busy === undefined) throw new Error("there is no m2");
      const others = cluster.alive.filter((it) => it !== busy).map((it) => cluster.loadOf(it));
      const mean = others.reduce((sum, load) => sum + load, 0) / others.length;
      busy.otherWork = 3 * mean - cluster.loadOf(busy);
      checks.cause();
      const [sinceMs, before] = [cluster.nowMs, copiesOf(context, "m2")];
      while (copiesOf(context, "m2") >= before && cluster.nowMs - sinceMs < 10 * minuteMs) pass(context, secondMs);
      const gaveAfterMs = cluster.nowMs - sinceMs;
      figure("handed over shards after", `${gaveAfterMs / secondMs} s`);
      if (gaveAfterMs > 3 * minuteMs) checks.fail(`m2 handed over no shards within ${gaveAfterMs / secondMs} s`);
      pass(context, 30 * minuteMs);
      figure("copies of the busy member", `${before} before, ${copiesOf(context, "m2")} after`);
      const restedMs = cluster.nowMs;
      pass(context, hourMs);
      checks.movedNothingSince(restedMs, "the busy member is relieved");
      busy.otherWork = 0;
      checks.cause();
      pass(context, 40 * minuteMs);
      figure("copies of this member when it is idle", String(copiesOf(context, "m2")));
      checks.isWithinBounds();
      checks.isWhole();
    },
  },
  {
    name: "hot-shard",
    about: "one shard needs half a machine: its holders are relieved less and less often, because that does not help",
    wanted: (random) => {
      const { costOf, ...rest } = usual(random);
      return { ...rest, costOf: (shard) => (shard === hotShard ? 0.5 : costOf(shard) / 2) };
    },
    run: (context) => {
      const { cluster, checks, figure } = context;
      join(context, [1, 2, 3, 4, 5]);
      // Members join within seconds of each other, get their shards, and only then show their loads, so they need ten
      // minutes to settle.
      pass(context, 5 * minuteMs);
      checks.cause();
      pass(context, 2 * hourMs);
      const moves = cluster.epochs.flatMap((epoch) => epoch.moves);
      const hot = moves.filter(({ shard, reason }) => shard === hotShard && reason.kind !== "first").length;
      const relieving = moves.filter(({ reason }) => reason.kind === "over-loaded").length;
      figure("moves of the hot shard, moves for loads", `${hot}, ${relieving}`);
      if (hot > hotMovesMax || relieving > overloadMovesMax)
        checks.fail(`${hot} moves of the hot shard and ${relieving} moves for loads in two hours`);
      checks.isWhole();
    },
  },
  {
    name: "application",
    about: "applications fill one or two of four instances: primaries leave within a minute, then all copies (P15)",
    wanted: (random) => ({ ...usual(random), costOf: costs(random, 0.02 + 0.06 * random.next()) }),
    run: (context) => {
      const { cluster, checks, random } = context;
      joinAgents(context, [1, 2, 3, 4]);
      pass(context, (15 + random.next()) * minuteMs);
      overload(context, cluster.alive.slice(0, random.chance(0.5) ? 1 : 2));
      checks.isWithinBounds();
    },
  },
  {
    name: "reserve",
    about: "two instances and a reserve, which holds shards only while an application fills an instance (P16)",
    wanted: (random) => ({ ...usual(random), costOf: costs(random, 0.02 + 0.04 * random.next()) }),
    run: (context) => {
      const { cluster, checks } = context;
      const expectEmpty = (): void => {
        if (copiesOf(context, "m1") > 0) checks.fail("the reserve has copies without need");
      };
      join(context, [1]);
      for (const member of cluster.alive) member.hosting = "reserve";
      pass(context, 2 * minuteMs);
      checks.isWhole();
      joinAgents(context, [2, 3]);
      pass(context, 25 * minuteMs);
      expectEmpty();
      overload(context, cluster.alive.slice(-1));
      expectEmpty();
    },
  },
  {
    name: "hot-instance",
    about: "a shard of an instance becomes hot: primaries leave first, and the hot one moves at most once in six hours",
    wanted: (random) => ({ ...usual(random), costOf: costs(random, 0.05) }),
    run: (context) => {
      const { cluster, checks, figure } = context;
      joinAgents(context, [1, 2, 3, 4, 5]);
      for (const member of cluster.alive) member.otherWork = 0.1;
      pass(context, 15 * minuteMs);
      const before = cluster.epochs.length;
      const moves = (): readonly CopyMove[] => cluster.epochs.slice(before).flatMap((epoch) => epoch.moves);
      cluster.lookUpCosts.set(hotShard, 0.7);
      checks.cause();
      pass(context, minuteMs);
      if (moves().length === 0 || moves().some(({ role }) => role !== "primary"))
        checks.fail(`the first minute had these moves: ${moves().map(moveText).join("; ") || "none"}`);
      pass(context, 6 * hourMs);
      const hot = moves().filter(({ shard, role }) => shard === hotShard && role === "primary").length;
      figure("moves of the hot primary", String(hot));
      if (hot > 1) checks.fail(`the hot primary moved ${hot} times`);
      checks.isWhole();
    },
  },
  {
    name: "growth",
    about: "one member, then three, five and two: some leave, some crash",
    wanted: (random) => usual(random),
    run: (context) => grow(context),
  },
  {
    name: "lossy",
    about: "the same as growth, while every third message is lost",
    wanted: (random) => usual(random, 0.33),
    run: (context) => grow(context),
  },
  {
    name: "restarts",
    about: "one member after the other restarts within half a minute: no shard moves",
    wanted: (random) => usual(random),
    run: (context) => {
      const { cluster, checks, random } = context;
      join(context, [1, 2, 3, 4, 5]);
      pass(context, 15 * minuteMs);
      const sinceMs = cluster.nowMs;
      for (const name of [...cluster.members.keys()]) {
        cluster.restart(name, (2 + 22 * random.next()) * secondMs);
        pass(context, 2 * minuteMs);
      }
      checks.movedNothingSince(sinceMs, "every member returned soon");
      checks.isWhole();
    },
  },
  {
    name: "parted",
    about:
      "gossip is partitioned for half an hour, and both halves can write epochs: they do not keep replacing each other's",
    wanted: (random) => usual(random),
    run: (context) => {
      const { cluster, checks, figure } = context;
      join(context, [1, 2, 3, 4]);
      pass(context, 15 * minuteMs);
      const before = cluster.epochs.length;
      checks.cause();
      cluster.partition((name) => (["m1", "m2"].includes(name) ? 1 : 2));
      for (let minute = 0; minute < 30; minute++) {
        checks.cause();
        pass(context, minuteMs);
      }
      const authors = cluster.epochs.slice(before).map(({ by }) => cluster.members.get(by)?.island);
      const turns = authors.filter((island, index) => index > 0 && island !== authors[index - 1]).length;
      figure("epochs while partitioned, turns", `${authors.length}, ${turns}`);
      if (turns > turnsMax) checks.fail(`the halves replaced each other's epochs ${turns} times in half an hour`);
      checks.cause();
      cluster.partition(() => 0);
      pass(context, 40 * minuteMs);
      checks.isWhole();
      checks.isWithinBounds();
    },
  },
  ...hostScenarios,
  {
    name: "content",
    about:
      "flow events, lost messages, from 1 to 5 to 2 members, two crash at once: finally, all copies equal the oracle",
    wanted: (random) => ({ ...usual(random, 0.1), shards: contentShards }),
    run: (context) => void runContent(context, {}),
  },
  {
    name: "buckets",
    about:
      "the same as content, while the number of buckets changes and instances restart: all copies equal the oracle",
    wanted: (random) => ({ ...usual(random, 0.1), shards: contentShards }),
    run: (context) => {
      const { buckets } = runContent(context, { changesBuckets: true });
      if (buckets.settled < settledMin)
        context.checks.fail(`only ${buckets.settled} changes of buckets were completed`);
      for (const [address, { before }] of buckets.layouts)
        if (before !== undefined) context.checks.fail(`the change of buckets of ${address} was not completed`);
      context.figure("changes of buckets", String(buckets.settled));
    },
  },
  {
    name: "questions",
    about:
      "the same as buckets, without lost messages: no live flow is reported as closed or absent, or missing from a list",
    wanted: (random) => ({ ...usual(random, 0.1), shards: contentShards }),
    run: (context) => {
      const { buckets, questions, listings } = runContent(context, { changesBuckets: true, lossOfEvents: 0 });
      for (const fault of [...questions.faults, ...listings.faults]) context.checks.fail(fault);
      const { owned, unknown } = questions.answered;
      if (owned < ownedMin) context.checks.fail(`only ${owned} look-ups found an owner`);
      context.figure("changes of buckets", String(buckets.settled));
      if (listings.whileMoving < listedMin)
        context.checks.fail(`only ${listings.whileMoving} lists were made while flows moved`);
      context.figure("lists while flows moved", String(listings.whileMoving));
      context.figure("answers: owned, unknown", `${owned}, ${unknown}`);
    },
  },
];

function joinAgents(context: Context, numbers: readonly number[]): void {
  context.checks.cause();
  for (const number of numbers) context.cluster.join(`m${number}`, `zone${number}`).isAgent = true;
}

/** Applications fill these members for more than an hour. */
function overload(context: Context, members: readonly Member[]): void {
  const { cluster, checks, figure } = context;
  const names = members.map(({ name }) => name);
  // A shard with both copies on these members needs a new copy first, which takes its own time.
  const swappable = (cluster.current?.holders ?? []).flatMap(({ standby }, shard) =>
    names.includes(standby?.name ?? "") ? [] : [shard],
  );
  const hasPrimary = (): boolean =>
    swappable.some((shard) => names.includes(cluster.current?.holders[shard]?.primary.name ?? ""));
  const sinceMs = cluster.nowMs;
  for (const member of members) member.otherWork = 2;
  checks.cause();
  while (hasPrimary() && cluster.nowMs - sinceMs < minuteMs) pass(context, secondMs);
  figure("primaries left after", `${Math.round((cluster.nowMs - sinceMs) / secondMs)} s`);
  if (hasPrimary()) checks.fail(`${names} still had primaries after a minute`);
  pass(context, 10 * minuteMs);
  for (const name of names) if (copiesOf(context, name) > 0) checks.fail(`${name} still has copies`);
  const restedMs = cluster.nowMs;
  pass(context, hourMs);
  checks.movedNothingSince(restedMs, "the overloaded members are empty");
  for (const member of members) member.otherWork = 0;
  pass(context, 9 * minuteMs);
  checks.movedNothingSince(restedMs, "the overload has only just ended");
  checks.cause();
  pass(context, 30 * minuteMs);
  checks.isWhole();
}

/** Members join, crash and leave, while flows open and close. */
function runContent(context: Context, options: Partial<ContentOptions>): Content {
  const { cluster, checks, random, figure } = context;
  const content = new Content(cluster, contentShards, random.fork(1), options);
  cluster.copies = content;
  join(context, [1]);
  pass(context, 2 * minuteMs);
  join(context, [2, 3]);
  pass(context, 4 * minuteMs);
  join(context, [4, 5]);
  pass(context, 4 * minuteMs);
  const [first, second, third] = random.sample(5, 3).map((number) => `m${number + 1}`);
  checks.cause();
  for (const name of [first, second]) cluster.end(name ?? "", "crash");
  pass(context, 4 * minuteMs);
  checks.cause();
  const leaving = cluster.members.get(third ?? "");
  if (leaving !== undefined) leaving.hosting = "draining";
  pass(context, 4 * minuteMs);
  cluster.end(third ?? "", "leave");
  checks.cause();
  pass(context, 4 * minuteMs);
  content.quiet();
  pass(context, 3 * minuteMs);
  checks.isWhole();
  for (const fault of content.faults()) checks.fail(fault);
  figure("flows at the end", String(content.flows));
  figure("messages, lost messages", `${content.published}, ${content.lost}`);
  figure("copies transferred, copies rebuilt", `${content.handedOver}, ${content.rebuilt}`);
  return content;
}

function grow(context: Context): void {
  const { cluster, checks, random } = context;
  const rest = (): void => {
    pass(context, 12 * minuteMs);
    checks.isWhole();
    checks.isWithinBounds();
  };
  join(context, [1]);
  rest();
  join(context, [2, 3]);
  rest();
  join(context, [4, 5]);
  rest();
  for (const number of random.sample(5, 3)) {
    const name = `m${number + 1}`;
    checks.cause();
    if (random.chance(0.5)) cluster.end(name, "crash");
    else {
      const member = cluster.members.get(name);
      if (member !== undefined) member.hosting = "draining";
      pass(context, 12 * minuteMs);
      if (copiesOf(context, name) > 0)
        checks.fail(`${name} is draining, but still has ${copiesOf(context, name)} copies`);
      cluster.end(name, "leave");
    }
    checks.cause();
    rest();
  }
}
