import { describe, expect, test } from "vitest";
import type { ClusterMember } from "../../../src/cluster/membership/membership.ts";
import { candidatesMax, candidatesOf, TrackerCandidates } from "../../../src/coordinator/shards/candidates.ts";
import type { Assignment } from "../../../src/core/placement/assignment.ts";
import type { Candidate } from "../../../src/core/placement/candidate.ts";
import type { PeerReplica, PeerReport } from "../../../src/core/placement/peers.ts";
import { SharedEpochs } from "../../support/epochs.ts";
import { Believed, member } from "../../support/membership.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const mebibyte = 1_048_576;
const serving: PeerReplica = { phase: "serving", lag: 0, flows: 1, complete: true, applied: 1n };

function report(name: string, replicas: readonly (readonly [number, PeerReplica])[] = []): PeerReport {
  return { name, endpoint: `${name}:1`, epoch: 1n, replicas: new Map(replicas) };
}

function reports(...all: readonly PeerReport[]): ReadonlyMap<string, PeerReport> {
  return new Map(all.map((one) => [one.name, one]));
}

function epochOf(...names: readonly string[]): Assignment {
  return { epoch: 1n, holders: names.map((name) => ({ primary: { name, endpoint: `${name}:1` } })) };
}

describe("tracker candidates", () => {
  test("are the live trackers, with their size, load and zone", () => {
    const busy = { ...member("t1"), load: 3 / 7 };
    const coordinator = { ...member("c1"), roles: ["coordinator"] as const };
    const beside = { ...member("t2", "suspect"), roles: ["tracker", "agent"] as const };
    const known = [busy, coordinator, beside, member("t3", "dead"), member("t4", "left")];
    expect(candidatesOf(known, undefined, new Map())).toEqual([
      {
        ...{ name: "t1", endpoint: "t1:1", state: "alive", load: 3 / 7, host: "t1", zone: "a" },
        ...{ cpus: 2, memoryBytes: 4_096 * mebibyte, hosting: "ready", besideAgent: false },
      },
      {
        ...{ name: "t2", endpoint: "t2:1", state: "suspect", load: 0, host: "t2", zone: "a" },
        ...{ cpus: 2, memoryBytes: 4_096 * mebibyte, hosting: "ready", besideAgent: true, caughtUp: [] },
      },
    ]);
  });

  const at = (name: string, host: number, ...roles: ClusterMember["roles"]): ClusterMember => {
    const port = roles.length === 0 ? 7410 : 7411;
    const place = { gossip: `10.0.0.${host}:${port + 10}`, services: { grpc: `10.0.0.${host}:${port}` } };
    return { ...member(name), ...place, roles: roles.length === 0 ? ["tracker"] : roles, unreached: [] };
  };
  const seen = (known: readonly ClusterMember[], show: (one: Candidate) => unknown): object => {
    const drained = [{ name: "vm-a", privateAddresses: ["10.0.0.1"] }];
    const found = candidatesOf(known, undefined, new Map(), { self: "c1", drained });
    return Object.fromEntries(found.map((one) => [one.name, show(one)]));
  };
  const site = [at("t1", 1), at("vm-a-tracker", 9), at("t2", 2), at("vm-b", 2, "agent", "tracker")];

  test("share a host by address or by name, and drain with the instance there (P1, P17)", () => {
    expect(seen(site, ({ host, hosting }) => `${host} ${hosting}`)).toEqual({
      t1: "t1 draining",
      "vm-a-tracker": "vm-a draining",
      t2: "t2 ready",
      "vm-b": "t2 ready",
    });
  });

  test("have neither hosts nor drains while a coordinator of version 0.6.0 runs, but do beside such a tracker (P20)", () => {
    const old = ({ featureLevel: _, ...rest }: ClusterMember): ClusterMember => rest;
    const show = ({ host, hosting }: Candidate): string => `${host} ${hosting}`;
    expect(seen([...site, old(at("c1", 3, "coordinator"))], show)).toMatchObject({ t1: "undefined ready" });
    expect(seen(site.map(old), show)).toMatchObject({ t1: "t1 draining" });
  });

  test.each([
    ["one tracker", [2], { t2: expect.stringContaining("c1 can't reach the tracker on t2"), t3: undefined }],
    ["all trackers, which reach each other", [2, 3], { t2: "hidden", t3: "hidden" }],
  ])("have an obstacle unless the reporter is at fault: the coordinator misses %s (P19)", (_what, missed, expected) => {
    const unreached = missed.map(
      (host) => ({ service: "tracker", endpoint: `10.0.0.${host}:7410`, fault: "refused" }) as const,
    );
    const known = [{ ...at("c1", 1, "coordinator"), unreached }, at("t2", 2), at("t3", 3)];
    expect(seen(known, ({ obstacle, isHidden }) => (isHidden ? "hidden" : obstacle))).toEqual(expected);
  });

  test("leave out a revoked tracker that is alive in the gossip (A4)", () => {
    const candidates = new TrackerCandidates({
      membership: new Believed("c1", [member("t1"), member("t2")]),
      epochs: new SharedEpochs().view(),
      clock: new SimulatedClock(),
      peers: { report: async () => undefined, async *rows() {} },
      revoked: () => new Set(["t1"]),
    });
    expect(candidates.now().map(({ name }) => name)).toEqual(["t2"]);
  });

  test("have the readiness for shards that they announce", () => {
    const known = (["ready", "closed", "draining"] as const).map((hosting) => ({ ...member(hosting), hosting }));
    const found = candidatesOf(known, undefined, new Map());
    expect(new Map(found.map(({ name, hosting }) => [name, hosting]))).toEqual(
      new Map([
        ["ready", "ready"],
        ["closed", "closed"],
        ["draining", "draining"],
      ]),
    );
  });

  test("have caught up with shards whose copies answer, are complete and have a known lag", () => {
    const told = report("t1", [
      [0, serving],
      [1, { ...serving, phase: "tailing" }],
      [2, { ...serving, phase: "leaving" }],
      [3, { ...serving, complete: false }],
      [4, { ...serving, lag: undefined }],
    ]);
    expect(candidatesOf([member("t1")], undefined, reports(told))[0]?.caughtUp).toEqual([0, 2]);
    expect(candidatesOf([member("t1")], undefined, new Map())[0]).not.toHaveProperty("caughtUp");
  });

  test("include holders that answer although gossip reports them as dead or does not know them; they get no new shards (P11)", () => {
    const found = candidatesOf(
      [member("t1"), member("t2", "dead"), member("t4", "dead")],
      epochOf("t1", "t2", "t3", "t4"),
      reports(report("t2"), report("t3"), report("t9")),
    );
    expect(found.map(({ name, state, hosting }) => [name, state, hosting])).toEqual([
      ["t1", "alive", "ready"],
      ["t2", "suspect", "closed"],
      ["t3", "suspect", "closed"],
    ]);
  });

  test("include holders that have left, because they may return, but no other members that have left (P14)", () => {
    const known = [member("t1"), member("t2", "left"), member("t3", "left")];
    const found = candidatesOf(known, epochOf("t1", "t2"), new Map());
    expect(found.map(({ name, state }) => [name, state])).toEqual([
      ["t1", "alive"],
      ["t2", "left"],
    ]);
    expect(candidatesOf([member("t2", "left")], epochOf("t2"), new Map())).toEqual([]);
  });

  test("are empty if gossip knows no tracker, because it then can't tell which members are gone (P9)", () => {
    const coordinator = { ...member("c1"), roles: ["coordinator"] as const };
    expect(candidatesOf([coordinator], epochOf("t1"), reports(report("t1")))).toEqual([]);
  });

  test("are limited to the number that an epoch record can name, with distinct endpoints and holders first", () => {
    const names = Array.from({ length: candidatesMax + 10 }, (_, index) => `t${index + 100}`);
    const found = candidatesOf(
      names.map((name) => member(name)),
      epochOf("t170"),
      new Map(),
    );
    expect(found).toHaveLength(candidatesMax);
    expect(found[0]?.name).toBe("t170");
    const twice = [member("t1"), { ...member("t2"), services: { grpc: "t1:1" } }];
    expect(candidatesOf(twice, epochOf("t2"), new Map()).map(({ name }) => name)).toEqual(["t2"]);
  });

  test.each([
    ["has no endpoint", { services: {} }],
    ["has an invalid endpoint", { services: { grpc: "nowhere" } }],
    ["has an invalid name", { name: "t 1" }],
  ])("exclude a member that %s", (_, what) => {
    expect(candidatesOf([{ ...member("t1"), ...what }], undefined, new Map())).toEqual([]);
  });

  test("report changes of members and caught-up copies to listeners, but not changes of loads", async () => {
    const stop = new AbortController();
    const membership = new Believed("c1", [member("t1")]);
    let answer: PeerReport | undefined = report("t1");
    let asked = 0;
    const peers = {
      async report() {
        asked++;
        return answer;
      },
      async *rows() {},
    };
    const clock = new SimulatedClock();
    const candidates = new TrackerCandidates({ membership, epochs: new SharedEpochs().view(), peers, clock });
    let reported = 0;
    using _listener = candidates.onChange(() => reported++);
    const running = candidates.run(stop.signal);
    await clock.until("the members and the first answer", () => reported === 2 && asked === 1);
    membership.happens({ kind: "load", member: member("t1") }, { kind: "suspect", member: member("t1", "suspect") });
    await clock.until("the suspicion", () => reported === 3);
    answer = report("t1", [[0, serving]]);
    await clock.until("the copy", () => reported === 4);
    expect(candidates.now()[0]?.caughtUp).toEqual([0]);
    await clock.until("another round without changes", () => asked >= 3);
    answer = report("another", [[0, serving]]);
    await clock.until("the copy of t1 to be forgotten", () => candidates.now()[0]?.caughtUp === undefined);
    stop.abort();
    await running;
  });
});
