/**
 * Half of a cluster's trackers and one of its coordinators are cut off from the others and from NATS while flow events
 * arrive. The partition lasts until gossip has declared them dead, and then ends.
 */
import { expect, test } from "vitest";
import { TrackerServiceClient } from "../../../src/cluster/gen/baton/v1/tracker.ts";
import { dial, unary } from "../../../src/cluster/rpc/client/client.ts";
import { fromServiceError } from "../../../src/cluster/rpc/codec/errors.ts";
import { flowKeyToProto, positionsToProto } from "../../../src/cluster/rpc/codec/flow-codec.ts";
import type { FlowAnswer } from "../../../src/core/flow/answer.ts";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import type { ShardPosition } from "../../../src/core/node/state.ts";
import { holdersOf } from "../../../src/core/placement/assignment.ts";
import { CutNetwork } from "../../support/cut-network.ts";
import { compareWithTrackers, Traffic } from "../../support/flow-traffic.ts";
import { ip } from "../../support/flows.ts";
import { Inquirer } from "../../support/inquirer.ts";
import { TrackerCluster } from "../../support/tracker-cluster.ts";

const shards = 16;
const addresses = Array.from({ length: 32 }, (_, n) => ip(`203.0.113.${10 + n}`)) as [ReturnType<typeof ip>];
const eventsPerSecond = 1_000;
const keysAsked = 200;
const askDeadlineMs = 1_000;
/** Limit for answers of the trackers that are not cut off, once their shards are reassigned. */
const answeredWithinMs = 1_000;
/** A connection to NATS is considered lost only after two heartbeats or pings without an answer. */
const noticedWithinMs = 25_000;
/** Maximum number of epochs after the partition, until both sides agree and the shards are balanced. */
const epochsMax = 12;
const timeoutMs = 400_000;

const near = ["tracker1", "tracker2"] as const;
const far = ["tracker3", "tracker4"] as const;

/** Returns the answers of this tracker, whether or not it holds the shard. */
async function askAlone(
  endpoint: string,
  keys: readonly FlowKey[],
  atLeast: readonly ShardPosition[],
  signal: AbortSignal,
): Promise<FlowAnswer["kind"][]> {
  const client = dial(TrackerServiceClient, endpoint);
  const request = {
    keys: keys.map(flowKeyToProto),
    columns: undefined,
    atLeast: positionsToProto(atLeast),
    layouts: [],
  };
  try {
    const { answers } = await unary(client, "lookupFlows", request, { signal, deadlineMs: askDeadlineMs });
    return answers.map(({ answer }) => answer?.$case ?? "unknown");
  } catch (error) {
    expect(["SHARD_MOVED", "NODE_TIMEOUT"]).toContain(fromServiceError(error).code);
    return keys.map(() => "unknown");
  } finally {
    client.close();
  }
}

test("trackers that are cut off never return outdated answers, and all trackers agree after the partition (L4, L5, H1, P12)", {
  timeout: timeoutMs,
}, async () => {
  const signal = AbortSignal.timeout(timeoutMs - 20_000);
  await using network = await CutNetwork.create("baton-t-cut");
  const isFar = (name: string): boolean => name === "coordinator3" || far.some((it) => it === name);
  await using cluster = await TrackerCluster.create(
    {
      ...{ trackers: [...near, ...far], listed: [...near, ...far], shards, natsHost: network.outside[0].host },
      coordinators: ["coordinator1", "coordinator2", "coordinator3"],
      placeOf: (name) => (isFar(name) ? network.inside : network.outside)[/[13]$/.test(name) ? 1 : 0],
    },
    signal,
  );
  await cluster.start(...near, ...far);
  await using traffic = new Traffic({ bus: cluster.bus, addresses, shards, instance: "vm-a", eventsPerSecond });
  const stop = new AbortController();
  const inquirer = new Inquirer(cluster.client, traffic, shards);
  const running = Promise.all([traffic.run(stop.signal), inquirer.run(stop.signal, signal)]);
  const farAnswers = async (keys: readonly FlowKey[], atLeast: readonly ShardPosition[] = []) => {
    const sockets = far.map((name) => cluster.tracker(name).socket);
    return new Set((await Promise.all(sockets.map((it) => askAlone(it, keys, atLeast, signal)))).flat());
  };
  try {
    await cluster.settled(...near, ...far);
    await cluster.until(() => traffic.events > 3 * eventsPerSecond, "events");
    const before = cluster.epochs.current;
    const isLost = (shard: number): boolean =>
      before !== undefined && holdersOf(before, shard).every(({ name }) => far.some((it) => it === name));
    const lost = Array.from({ length: shards }, (_, shard) => isLost(shard));
    const moves = [...(before?.lastMoves?.values() ?? [])].map(({ text }) => text);
    expect(lost, `the last moves up to epoch ${before?.epoch}: ${moves.join("; ")}`).toContain(true);

    cluster.epochs.cause();
    const cutMs = performance.now();
    await network.cut();
    // The first flow may have been half-open before.
    const [opened, ended] = [traffic.lasting.length + 1, traffic.ended.length];
    await cluster.until(
      () => far.every((name) => cluster.copiesOf(name) === 0),
      "epochs without the trackers that are cut off",
    );
    console.info(`epochs without the trackers that are cut off after ${Math.round(performance.now() - cutMs)} ms`);
    await cluster.settled(...near);
    console.info(`two copies of all shards after ${Math.round(performance.now() - cutMs)} ms`);

    const beganMs = performance.now();
    const answers = await cluster.client.lookup(traffic.lasting.slice(0, keysAsked), [], { signal });
    expect(new Set(answers.map(({ kind }) => kind))).toEqual(new Set(["owned"]));
    expect(performance.now() - beganMs).toBeLessThan(answeredWithinMs);

    const atLeast = await traffic.barrier(signal);
    const openedSince = traffic.lasting.slice(opened, opened + keysAsked);
    const endedSince = traffic.ended.slice(ended, ended + keysAsked);
    const leftMs = Math.max(1, noticedWithinMs - (performance.now() - cutMs));
    const noticed = async () => !(await farAnswers(openedSince)).has("absent");
    await cluster.until(noticed, "the trackers that are cut off to notice it", leftMs);
    expect(await farAnswers(openedSince)).toEqual(new Set(["unknown"]));
    expect(await farAnswers(endedSince, atLeast)).toEqual(new Set(["unknown"]));
    expect(await farAnswers(traffic.lasting.slice(0, keysAsked), atLeast)).toEqual(new Set(["unknown"]));

    cluster.epochs.cause();
    const epochs = cluster.epochs.records.length;
    const healedMs = performance.now();
    await network.heal();
    await cluster.settled(...near, ...far);
    const count = cluster.epochs.records.length - epochs;
    console.info(
      `four trackers have their shards ${Math.round(performance.now() - healedMs)} ms after the partition, in ${count} epochs`,
    );
    expect(count).toBeLessThanOrEqual(epochsMax);
  } finally {
    stop.abort();
    await running;
  }
  console.info(
    `p99 of ${inquirer.tookMs.length} look-ups ${Math.round(inquirer.p99Ms)} ms; ${(100 * inquirer.shareOf("unknown")).toFixed(2)} % unknown`,
  );
  expect(inquirer.wrong).toEqual([]);
  expect(cluster.epochs.faults()).toEqual([]);
  expect(await compareWithTrackers(traffic, addresses, cluster.client, signal)).toEqual([]);
});
