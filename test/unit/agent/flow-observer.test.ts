import { setImmediate as nextTurn } from "node:timers/promises";
import pino from "pino";
import { beforeEach, describe, expect, test } from "vitest";
import { FlowObserver } from "../../../src/agent/flows/flow-observer.ts";
import type { ListingVisitor } from "../../../src/agent/flows/listings.ts";
import { agentStateBytes } from "../../../src/cluster/rpc/codec/agent-state-bytes.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import { digestOfState } from "../../../src/cluster/rpc/codec/fields.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Forward } from "../../../src/core/flow/events.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import type { Layout } from "../../../src/core/flow/layout.ts";
import { Layouts } from "../../../src/core/flow/layouts.ts";
import { type ConntrackRecord, type ConntrackTcpState, createFlowScope } from "../../../src/core/flow/observe.ts";
import { shardOf } from "../../../src/core/flow/shard.ts";
import type { Follow } from "../../../src/core/node/state.ts";
import type { TcpSocket } from "../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { lookupsOf } from "../../support/lookups.ts";
import { agentState, ip, plain } from "../host/dataplane/agent-states.ts";

const own = ip("10.77.0.11");
const steady = agentState([{ ...plain, private: own }], []);

function record(
  peerPort: number,
  tcpState: ConntrackTcpState,
  event: ConntrackRecord["event"] = "update",
): ConntrackRecord {
  const there = { source: ip("198.51.100.2"), destination: own, sourcePort: peerPort, destinationPort: 80 };
  const back = { source: own, destination: ip("198.51.100.2"), sourcePort: 80, destinationPort: peerPort };
  return { event, protocol: "tcp", original: there, reply: back, tcpState, status: 0, mark: 0, id: peerPort };
}

function socket(remotePort: number): TcpSocket {
  return {
    local: own,
    localPort: 80,
    remote: ip("198.51.100.2"),
    remotePort,
    state: "ESTABLISHED",
    inode: remotePort,
    uid: 0,
    socketFamily: 4,
    device: 0,
    cookie: 1n,
    ipv6Only: false,
  };
}

const publicAddress = ip("203.0.113.10");
const shards = 32;
const shard = shardOf(publicAddress, shards);
const signal = AbortSignal.timeout(30_000);

class Rig {
  sockets: TcpSocket[] = [];
  /** Addresses whose flows only listings find, and the clients' ports of these flows. */
  readonly listedAddresses: IpAddress[] = [];
  listedPorts: number[] = [];
  nowMs = 0;
  walks = 0;
  lookups = 0;
  /** Runs in the middle of a listing, after the sockets were visited. */
  duringWalk: () => void | Promise<void> = () => {};
  readonly published: string[] = [];
  readonly snapshots: { address?: IpAddress; shard?: number; flows: number }[] = [];
  readonly forwards: { shard: number; forwards: readonly Forward[] }[] = [];
  spokenFor: number[] = [];
  readonly layouts = new Layouts(shards);
  readonly adopted: string[] = [];
  readonly observer = new FlowObserver({
    instance: "vm-a",
    shards,
    layouts: this.layouts,
    listings: { walk: (local, visitor) => this.walk(local, visitor) },
    lookups: lookupsOf(() => {
      this.lookups++;
      return this.sockets;
    }),
    listed: {
      addresses: this.listedAddresses,
      scope: createFlowScope(new Map(), []),
      list: async (note) => {
        for (const address of this.listedAddresses)
          for (const peerPort of this.listedPorts) {
            const key = { address, protocol: "udp", peer: own, peerPort, port: 80 } as const;
            note({ key, state: "open", generation: 0n, forgotten: false });
          }
      },
    },
    sink: {
      change: (flow: Flow) => this.published.push(`${flow.key.peerPort} ${flow.state}`),
      adopt: async (address, layout) => {
        this.adopted.push(`${address} ${layout.buckets}`);
        this.layouts.take(address, layout);
      },
      snapshot: async (address, flows) => {
        this.snapshots.push({ address, flows: [...flows].length });
        return [{ shard: 1, sequence: 9n }];
      },
      snapshotShard: async (index, flows) => {
        this.snapshots.push({ shard: index, flows: [...flows].length });
        return [];
      },
      barrier: async () => [{ shard: 1, sequence: 10n }],
      forwards: (index, forwards) => void this.forwards.push({ shard: index, forwards }),
      speakFor: (all) => {
        this.spokenFor = [...all];
      },
    },
    clock: { ...systemClock, nowMs: () => this.nowMs, monotonicMs: () => this.nowMs },
    log: pino({ level: "silent" }),
  });

  async walk(local: IpAddress | undefined, visitor: ListingVisitor): Promise<void> {
    this.walks++;
    for (const shown of this.sockets) if (shown.local === (local ?? shown.local)) visitor.socket(shown);
    await nextTurn();
    await this.duringWalk();
  }

  /** Applies the state and waits for the first snapshots. */
  async start(state = steady): Promise<void> {
    this.observer.watch(state);
    await this.until(() => this.snapshots.length > 0);
  }

  async until(condition: () => boolean): Promise<void> {
    await waitFor(condition, { signal, timeoutMs: 5_000, what: "the observer", intervalMs: 1 });
  }
}

describe("the agent's flow observer", () => {
  let rig = new Rig();
  beforeEach(() => {
    rig = new Rig();
  });

  test("counts a brief connection, and ends one that a listing has found (E8)", async () => {
    rig.sockets = [socket(1)];
    await rig.start();
    const ends = [record(1, "TIME_WAIT"), record(2, "TIME_WAIT")];
    rig.observer.onConnections([...ends, record(3, "TIME_WAIT")], new Map(ends.map((end) => [end, end])));
    expect(rig.published).toEqual(["1 open", "1 closed", "1 closed", "2 closed"]);
    expect([rig.observer.size, rig.observer.openedEver]).toEqual([0, 2]);
  });

  test("has listed flows in the first snapshot of their shard, and publishes what changes between listings", async () => {
    rig.listedAddresses.push(publicAddress);
    rig.listedPorts = [1];
    rig.observer.watch(agentState([], []));
    rig.observer.publishShard(shard, "test");
    await rig.until(() => rig.snapshots.length > 0);
    expect([rig.snapshots, rig.spokenFor]).toEqual([[{ shard, flows: 1 }], [shard]]);
    rig.listedPorts = [2];
    await rig.observer.pollListed();
    expect(rig.published).toEqual(["1 open", "1 closed", "2 open"]);
  });

  test("keeps the flows of a mapped address that is also among the listed ones", async () => {
    rig.listedAddresses.push(publicAddress);
    rig.sockets = [socket(1000)];
    await rig.start();
    await rig.observer.pollListed();
    expect(rig.published).toEqual(["1000 open"]);
  });

  test("publishes each state of a connection once, from its opening to its end", () => {
    rig.observer.watch(steady);
    for (const state of ["SYN_RECV", "SYN_RECV", "ESTABLISHED", "FIN_WAIT", "TIME_WAIT"] as const)
      rig.observer.onConnections([record(1000, state)]);
    expect(rig.published).toEqual(["1000 half-open", "1000 open", "1000 closing", "1000 closed"]);
  });

  test("publishes snapshots of its first addresses' shards at once, with existing connections, and of all other shards gradually (E11)", async () => {
    rig.sockets = [socket(1000), socket(1001)];
    await rig.start();
    expect(rig.snapshots).toEqual([{ shard, flows: 2 }]);
    expect(rig.spokenFor).toEqual([shard]);
    rig.observer.watch(steady);
    for (let tick = 0; tick < shards; tick++) rig.observer.tick();
    await rig.until(() => rig.snapshots.length >= shards);
    expect(rig.snapshots.map((snapshot) => snapshot.shard).sort((a = 0, b = 0) => a - b)).toEqual(
      Array.from({ length: shards }, (_, index) => index),
    );
  });

  test("publishes a snapshot of an address that is added later", async () => {
    rig.observer.watch(agentState([], []));
    for (let tick = 0; tick < shards; tick++) rig.observer.tick();
    await rig.until(() => rig.snapshots.length === shards);
    rig.snapshots.length = 0;
    rig.sockets = [socket(1000)];
    rig.observer.watch(steady);
    await rig.until(() => rig.snapshots.length > 0);
    expect(rig.snapshots).toEqual([{ address: publicAddress, flows: 1 }]);
  });

  test("neither publishes stray packets as connections nor lists connections because of them (D13)", async () => {
    await rig.start();
    const { walks } = rig;
    for (let port = 1; port <= 100; port++) {
      rig.observer.onConnections([record(port, "ESTABLISHED", "new"), record(port, "CLOSE")]);
    }
    rig.nowMs += 2_000;
    rig.observer.tick();
    await nextTurn();
    expect(rig.published).toEqual([]);
    expect(rig.walks).toBe(walks);
  });

  test("finds a connection that is older than connection tracking by its socket", async () => {
    await rig.start();
    rig.sockets = [socket(1000)];
    rig.observer.onConnections([record(1000, "ESTABLISHED", "new"), record(1001, "ESTABLISHED", "new")]);
    expect(rig.published).toEqual([]);
    rig.nowMs += 2_000;
    rig.observer.tick();
    await rig.until(() => rig.published.length > 0);
    expect(rig.published).toEqual(["1000 open"]);
  });

  test("checks the sockets before it publishes the end of a connection whose tracking entry was dropped (T8)", async () => {
    rig.sockets = [socket(1000)];
    await rig.start();
    rig.observer.onConnections([record(1000, "ESTABLISHED", "destroy")]);
    await rig.until(() => rig.lookups > 0);
    await nextTurn();
    expect(rig.published).toEqual(["1000 open"]);
    rig.sockets = [];
    rig.nowMs = 10_000;
    rig.observer.tick();
    await rig.until(() => rig.published.length === 2);
    expect(rig.published).toEqual(["1000 open", "1000 closed"]);
    expect(rig.walks).toBe(1);
  });

  test("lists an address again if the kernel has no connection of it but the table has", async () => {
    rig.sockets = [socket(1000)];
    await rig.start();
    rig.sockets = [];
    rig.observer.onEmpty(publicAddress);
    rig.nowMs = 5_000;
    rig.observer.tick();
    await rig.until(() => rig.published.length === 2);
    expect(rig.published).toEqual(["1000 open", "1000 closed"]);
    rig.observer.onEmpty(publicAddress);
    rig.nowMs = 10_000;
    rig.observer.tick();
    expect(rig.walks).toBe(2);
  });

  test("prefers events that arrive during a listing to the listing (E12)", async () => {
    rig.sockets = [socket(1000), socket(1001)];
    rig.duringWalk = () => {
      rig.observer.onConnections([record(1000, "TIME_WAIT"), record(1002, "ESTABLISHED")]);
    };
    rig.observer.onConnections([record(1000, "ESTABLISHED")]);
    await rig.start();
    expect(rig.published.sort()).toEqual(["1001 open", "1002 open"]);
    expect(rig.snapshots).toEqual([{ shard, flows: 2 }]);
  });

  test("ends the flows of an address that it no longer has", async () => {
    rig.sockets = [socket(1000)];
    await rig.start();
    rig.observer.watch(agentState([], []));
    await rig.until(() => rig.published.length === 2);
    expect(rig.published).toEqual(["1000 open", "1000 closed"]);
    expect(rig.observer.size).toBe(0);
    expect(rig.spokenFor).toEqual([]);
  });

  test("keeps the flows of an address that is removed and added again at once", async () => {
    rig.sockets = [socket(1000)];
    await rig.start();
    rig.observer.watch(agentState([], []));
    rig.observer.watch(steady);
    await rig.until(() => rig.snapshots.length === 2);
    expect(rig.published).toEqual(["1000 open"]);
  });

  test("lists and publishes everything after events were lost, and again if more are lost meanwhile", async () => {
    await rig.start();
    rig.sockets = [socket(1000)];
    rig.observer.onOverflow();
    rig.observer.onOverflow();
    await rig.until(() => rig.snapshots.length === 3);
    expect(rig.snapshots.at(-1)).toEqual({ shard, flows: 1 });
    expect([rig.observer.overflows, rig.walks]).toEqual([2, 3]);
  });

  test("lists and publishes again after the kernel has refused a listing (E7)", async () => {
    await rig.start();
    for (let tick = 0; tick < shards; tick++) rig.observer.tick();
    await rig.until(() => rig.snapshots.length === shards);
    rig.sockets = [socket(1000)];
    rig.duringWalk = () => {
      rig.duringWalk = () => {};
      throw new Error("no buffer space available");
    };
    rig.observer.onOverflow();
    await rig.until(() => rig.walks === 2);
    await rig.until(() => {
      rig.observer.tick();
      return rig.snapshots.length > shards;
    });
    expect(rig.snapshots.at(-1)).toEqual({ shard, flows: 1 });
    expect(rig.walks).toBe(3);
  });

  test("makes its table equal to the kernel's connections before it publishes a barrier", async () => {
    await rig.start();
    rig.sockets = [socket(1000)];
    const report = await rig.observer.mark({ id: "m", address: publicAddress, snapshot: true });
    expect(report).toEqual({ id: "m", positions: [{ shard: 1, sequence: 9n }], flows: 1 });
    expect(rig.published).toEqual(["1000 open"]);
  });

  test("publishes whose flows it forwards once their packets can arrive, and when that ends", async () => {
    const follow = followOf("vm-s");
    await rig.start(agentState([{ ...plain, private: own, follows: [follow], holdOpens: true }], []));
    expect(rig.forwards).toEqual([]);
    const opened = agentState([{ ...plain, private: own, follows: [follow] }], []);
    rig.observer.watch(opened);
    rig.observer.watch(opened);
    expect(rig.forwards).toEqual([{ shard, forwards: [{ address: publicAddress, owner: "vm-s" }] }]);
    rig.observer.publishShard(shard, "a tracker asks");
    await rig.until(() => rig.forwards.length === 2);
    rig.observer.watch(steady);
    expect(rig.forwards.at(-1)).toEqual({ shard, forwards: [] });
  });

  test("counts the connections opened since the address has had its current generation", () => {
    rig.observer.watch(steady);
    rig.observer.onConnections([record(1, "ESTABLISHED"), record(2, "ESTABLISHED")]);
    expect(rig.observer.opened(publicAddress)).toBe(2);
    rig.observer.watch(agentState([{ ...plain, private: own, generation: 8n }], []));
    expect(rig.observer.opened(publicAddress)).toBe(0);
  });

  test("adopts a layout with moving flows only after a barrier has informed the shards that hold them (K3)", async () => {
    await rig.start();
    const layout = { buckets: 2, generation: 1, before: 1 };
    const next = (shard + 1) % shards;
    rig.observer.watch(agentState([{ ...plain, private: own, layout }], []));
    expect(rig.layouts.shardsOf(publicAddress)).toEqual([shard]);
    await rig.observer.mark({ id: "layout", address: publicAddress, snapshot: true });
    expect(rig.adopted).toEqual([`${publicAddress} 2`]);
    expect(rig.spokenFor.toSorted()).toEqual([shard, next].toSorted());
    const ports = [1, 2, 3, 4, 5, 6, 7, 8];
    rig.observer.onConnections(ports.map((port) => record(port, "ESTABLISHED")));
    const counts = [shard, next].map((of) => rig.observer.digestOf(of).flows);
    expect(counts.reduce((sum, count) => sum + count)).toBe(ports.length);
    expect(counts.every((count) => count > 0)).toBe(true);
    rig.observer.watch(agentState([{ ...plain, private: own, layout: { buckets: 2, generation: 1 } }], []));
    await rig.observer.mark({ id: "again", address: publicAddress, snapshot: false });
    expect(rig.adopted).toHaveLength(1);
  });

  test("starts with the layout of its saved state, or with the previous layout while flows still move (K6)", async () => {
    const codec = desiredStateCodec("agent");
    const stored = (layout: Layout) => {
      const state = agentState([{ ...plain, private: own, layout }], []);
      const digest = digestOfState(agentStateBytes(state));
      const fence = { term: 1n, leader: "c1", lease: "00".repeat(12), generation: 1n, digest };
      const decoded = codec.decode(codec.encode({ kind: "agent", state, fence }));
      if (!decoded.ok) throw new Error(decoded.error);
      return decoded.value.state;
    };
    await rig.start(stored({ buckets: 2, generation: 1, before: 1 }));
    expect(rig.layouts.of(publicAddress).buckets).toBe(1);
    await rig.observer.mark({ id: "layout", address: publicAddress, snapshot: true });
    expect(rig.layouts.of(publicAddress).buckets).toBe(2);
    const next = new Rig();
    next.observer.watch(stored({ buckets: 2, generation: 1 }));
    expect(next.layouts.of(publicAddress)).toEqual({ buckets: 2, generation: 1 });
  });

  test("adopts a layout without moving flows at once, and never returns to an older one (K5)", async () => {
    rig.observer.watch(agentState([{ ...plain, private: own, layout: { buckets: 3, generation: 2 } }], []));
    expect(rig.layouts.shardsOf(publicAddress)).toHaveLength(3);
    rig.observer.watch(steady);
    expect(rig.layouts.shardsOf(publicAddress)).toHaveLength(3);
  });

  test("does not treat channel proofs as connections", () => {
    rig.observer.watch(steady);
    const proof = record(7703, "ESTABLISHED");
    const probe = ip("192.0.2.1");
    const original = { ...proof.original, source: probe };
    rig.observer.onConnections([{ ...proof, original, reply: { ...proof.reply, destination: probe } }]);
    expect(rig.published).toEqual([]);
  });
});

function followOf(owner: string): Follow {
  return {
    owner,
    ownerPrivate: ip("10.77.0.12"),
    link: 1,
    unknown: "follow",
    settled: false,
    loadId: "l",
    loadAtLeast: [],
  };
}
