/** The scenarios with hosts that run several trackers, and with trackers that gossip but don't work. */
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { holdersOf } from "../../../src/core/placement/assignment.ts";
import { Decider } from "../../../src/core/placement/decider.ts";
import type { Member, Wanted } from "./cluster.ts";
import { SimulatedLeader } from "./leader.ts";
import { type Context, copiesOf, minuteMs, type PlacementScenario, pass, secondMs } from "./scenario.ts";

const shards = 32;
/** A copy takes up to 20 s here, and four are made at a time. So 32 copies take about three minutes. */
const moveMs = 6 * minuteMs;
/** The longest back-off, and the time to fill a member. */
const healMs = 15 * minuteMs;
/** Epochs in half an hour of a lasting fault. Each trial of the member takes two. */
const trialEpochsMax = 16;

const wanted = (): Wanted => ({ shards, loss: 0.02, deviation: 0, costOf: () => 0.001 });

export const hostScenarios: readonly PlacementScenario[] = [
  {
    name: "shared-hosts",
    about:
      "hosts have two trackers each: within 6 minutes of the upgrade from 0.6.0, no shard has both copies on one (P1)",
    wanted,
    run: (context) => {
      const { checks, random, figure } = context;
      const leader = begin(context, "ready");
      leader.hasOldCoordinator = true;
      joinInstances(context, "a");
      for (const host of "bcd".slice(0, 1 + random.below(3))) joinControlHost(context, host, "ready");
      pass(context, 20 * minuteMs);
      figure("shards on one host before", String(shards - shardsApart(context)));
      leader.hasOldCoordinator = false;
      checks.cause();
      within(context, moveMs, "the copies are on different hosts", () => shardsApart(context) === shards);
      rests(context);
    },
  },
  {
    name: "drained-host",
    about:
      "a control host with an instance is drained: within 6 minutes it has no copy, and the others are apart (P1, P17)",
    wanted,
    run: (context) => {
      const { cluster, random } = context;
      const leader = begin(context, "reserve");
      if (random.chance(0.5)) joinInstances(context, "a");
      for (const host of "bc") joinControlHost(context, host, "reserve");
      pass(context, 20 * minuteMs);
      drain(context, leader, "b");
      rests(context);
      leader.drained.clear();
      memberOf(context, "b").hosting = "ready";
      heals(context, "b");
      if (cluster.alive.some(({ name, hosting }) => hosting === "reserve" && copiesOf(context, name) > 0))
        context.checks.fail("a reserve has copies without need");
    },
  },
  {
    name: "closed-port",
    about:
      "a tracker's port is closed: a drain ends within 6 minutes, and it has shards 15 minutes after the repair (P18, P19)",
    wanted,
    run: (context) =>
      withUselessTracker(context, (leader, member) => {
        leader.reportsPaths = context.random.chance(0.5);
        // Only reports show a port that is open to the coordinator alone.
        const spared = leader.reportsPaths && context.random.chance(0.5) ? leader.name : "";
        leader.block((from, tracker) => tracker === member.name && from !== spared);
        return () => leader.block(() => false);
      }),
  },
  {
    name: "stuck-tracker",
    about: "the same as closed-port, with a tracker that accepts calls and does nothing (P18)",
    wanted,
    run: (context) =>
      withUselessTracker(context, (_, member) => {
        member.isStuck = true;
        member.caughtUp.clear();
        return () => {
          member.isStuck = false;
          for (const shard of member.held) context.cluster.copies.resume(member, shard);
        };
      }),
  },
  {
    name: "stalled-disk",
    about:
      "a disk stalls: its host has no primary after a minute, keeps only copies that no other host takes, and has shards after the repair (P18)",
    wanted,
    run: (context) => {
      const { cluster, checks, random } = context;
      const hasThirdHost = random.chance(0.5);
      begin(context, "reserve");
      joinInstances(context, hasThirdHost ? "bc" : "b");
      pass(context, 20 * minuteMs);
      const member = memberOf(context, "b");
      checks.cause();
      Object.assign(member, { isStuck: true, isUseless: true, stalledCopies: new Set(member.caughtUp) });
      member.caughtUp.clear();
      const hasPrimary = (): boolean => cluster.current?.holders.some(({ primary }) => primary.name === "b") === true;
      within(context, minuteMs, "b has no primary", () => !hasPrimary());
      if (hasThirdHost)
        within(context, moveMs, "two other hosts serve each shard", () => shardsApart(context) === shards);
      for (let minute = 0; minute < 20; minute++) {
        checks.cause();
        pass(context, minuteMs);
        if (hasPrimary()) checks.fail("b has a primary on its stalled disk");
        if (!hasThirdHost && copiesOf(context, "b") < shards) checks.fail("b has lost a copy that no other host takes");
      }
      Object.assign(member, { isStuck: false, stalledCopies: new Set() });
      for (const shard of member.held) cluster.copies.resume(member, shard);
      // The copies that it has kept catch up all at once, which P7 does not limit.
      within(context, minuteMs, "b has caught up", () => member.caughtUp.size === member.held.size);
      member.isUseless = false;
      heals(context, "b");
    },
  },
  {
    name: "isolated-leader",
    about: "the leader reaches no tracker on another host, but the trackers reach each other: no shard moves (P19)",
    wanted,
    run: (context) => {
      const { cluster, checks, random } = context;
      const leader = begin(context, random.chance(0.5) ? "ready" : "reserve");
      joinInstances(context, "bcd");
      pass(context, 20 * minuteMs);
      const sinceMs = cluster.nowMs;
      leader.block((from) => from === leader.name);
      pass(context, 30 * minuteMs);
      leader.block(() => false);
      pass(context, 10 * minuteMs);
      checks.movedNothingSince(sinceMs, "the fault is the leader's own");
    },
  },
  {
    name: "equal-loads",
    about:
      "all hosts are equally busy, while two join and while the load of all changes: none counts as overloaded (P6)",
    wanted,
    run: (context) => {
      const { cluster, checks, random } = context;
      const setLoad = (load: number): void => {
        for (const member of cluster.alive) member.otherWork = load;
      };
      const load = 0.4 + 0.5 * random.next();
      begin(context, "reserve");
      joinInstances(context, "bc");
      setLoad(load);
      pass(context, 20 * minuteMs);
      joinInstances(context, "de");
      setLoad(load);
      pass(context, 10 * minuteMs);
      for (let change = 0; change < 20; change++) {
        setLoad(random.next());
        pass(context, (10 + 60 * random.next()) * secondMs);
      }
      const moves = cluster.epochs
        .flatMap((epoch) => epoch.moves)
        .filter(({ reason }) => reason.kind === "over-loaded");
      if (moves.length > 0) checks.fail(`${moves.length} moves relieved a member that was no busier than the others`);
      checks.isWhole();
    },
  },
];

/** Starts the control host a. */
function begin({ cluster, checks }: Context, hosting: Member["hosting"]): SimulatedLeader {
  checks.cause();
  const tracker = cluster.join("a-tracker", "");
  tracker.hosting = hosting;
  return new SimulatedLeader(cluster, tracker);
}

function joinInstances({ cluster, checks }: Context, hosts: string): void {
  checks.cause();
  for (const host of hosts) cluster.join(host, "").isAgent = true;
}

function joinControlHost(context: Context, host: string, hosting: Member["hosting"]): void {
  joinInstances(context, host);
  context.cluster.join(`${host}-tracker`, "").hosting = hosting;
}

function memberOf({ cluster }: Context, name: string): Member {
  const member = cluster.members.get(name);
  if (member === undefined) throw new Error(`there is no ${name}`);
  return member;
}

/** `spoil` makes the tracker of d useless, and returns the repair. d is new or has shards, and is an agent or not. */
function withUselessTracker(context: Context, spoil: (leader: SimulatedLeader, member: Member) => () => void): void {
  const { cluster, checks, random, figure } = context;
  const leader = begin(context, "reserve");
  joinInstances(context, "bc");
  pass(context, 10 * minuteMs);
  checks.cause();
  const member = cluster.join("d", "");
  member.isAgent = random.chance(0.5);
  if (random.chance(0.5)) pass(context, 10 * minuteMs);
  checks.cause();
  member.isUseless = true;
  const repair = spoil(leader, member);
  pass(context, 30 * random.next() * secondMs);
  // A new leader knows nothing of earlier failures.
  if (random.chance(0.3)) cluster.after(minuteMs, () => forget(context, memberOf(context, "a-tracker")));
  drain(context, leader, "b");
  const before = cluster.epochs.length;
  for (let second = 0; second < 1_800; second += 5) {
    checks.cause();
    pass(context, 5 * secondMs);
    if (copiesOf(context, "d") > 1) checks.fail(`d is of no use, and has ${copiesOf(context, "d")} copies`);
  }
  const epochs = cluster.epochs.length - before;
  figure("epochs in half an hour", String(epochs));
  if (epochs > trialEpochsMax) checks.fail(`the fault caused ${epochs} epochs in half an hour`);
  repair();
  member.isUseless = false;
  heals(context, "d");
}

function forget({ cluster }: Context, member: Member): void {
  member.decider = new Decider({ shards });
  if (cluster.current !== undefined) member.decider.epoch(cluster.current, cluster.nowMs);
}

function drain(context: Context, leader: SimulatedLeader, host: string): void {
  context.checks.cause();
  leader.drained.add(host);
  memberOf(context, host).hosting = "draining";
  const isEmpty = (): boolean => copiesOf(context, host) + copiesOf(context, `${host}-tracker`) === 0;
  within(
    context,
    moveMs,
    `${host} is empty, and two other hosts serve each shard`,
    () => isEmpty() && shardsApart(context) === shards,
  );
}

function heals(context: Context, name: string): void {
  within(context, healMs, `${name} has shards again`, () => {
    context.checks.cause();
    return copiesOf(context, name) >= shards / 4;
  });
  rests(context);
}

function rests(context: Context): void {
  const { cluster, checks } = context;
  checks.cause();
  pass(context, 10 * minuteMs);
  const sinceMs = cluster.nowMs;
  pass(context, 20 * minuteMs);
  checks.movedNothingSince(sinceMs, "nothing has changed");
  if (shardsApart(context) < shards) checks.fail(`only ${shardsApart(context)} shards are served by two hosts`);
}

function within(context: Context, limitMs: number, what: string, holds: () => boolean): void {
  const { cluster, checks, figure } = context;
  const sinceMs = cluster.nowMs;
  while (!holds() && cluster.nowMs - sinceMs < limitMs) pass(context, secondMs);
  figure(what, `after ${Math.round((cluster.nowMs - sinceMs) / secondMs)} s`);
  if (!holds()) checks.fail(`not within ${limitMs / minuteMs} minutes: ${what}`);
}

/** The number of shards that have usable copies on two hosts. */
function shardsApart(context: Context): number {
  const { current } = context.cluster;
  const hostsOf = (shard: number): string[] =>
    (current === undefined ? [] : holdersOf(current, shard))
      .map(({ name }) => memberOf(context, name))
      .filter(({ caughtUp, isUseless }) => caughtUp.has(shard) && !isUseless)
      .map(({ name }) => hostNameOf(name));
  return Array.from({ length: shards }, (_, shard) => new Set(hostsOf(shard))).filter(({ size }) => size === 2).length;
}
