/** What an agent in a cluster adds to its floating addresses. */
import pino from "pino";
import { describe, expect, it } from "vitest";
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { FloatingFlows } from "../../../src/agent/floating/flows.ts";
import { Moves } from "../../../src/agent/floating/moves.ts";
import { OwnerHints, possibleOwners } from "../../../src/agent/floating/owner-hints.ts";
import { PeerNames } from "../../../src/agent/floating/peer-names.ts";
import type { ListingVisitor } from "../../../src/agent/flows/listings.ts";
import type { WatchEvent } from "../../../src/cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Flow, FlowKey, FlowState } from "../../../src/core/flow/flow.ts";
import type { ConntrackRecord } from "../../../src/core/flow/observe.ts";
import { SetFull } from "../../../src/host/kernel/nftables/set-changes.ts";
import type { TcpSocket } from "../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const [address, client, lb1, lb2] = [ip("10.0.1.100"), ip("10.0.1.50"), ip("10.0.1.11"), ip("10.0.1.12")];

describe("the configuration of an agent in a cluster", () => {
  const config = {
    ...{
      name: "lb1",
      coordinators: ["c:7400"],
      trackers: ["t:7410"],
      nats: { servers: ["n:4222"] },
      stateDirectory: "/s",
    },
    floating: [{ address, peers: [lb2] }],
  };

  it("has floating addresses, but none among its private ones", () => {
    expect(agentConfigSchema.parse({ ...config, privateAddresses: [lb1] })).toMatchObject({
      floating: config.floating,
    });
    const { error } = agentConfigSchema.safeParse({ ...config, privateAddresses: [lb1, address] });
    expect(error?.issues).toMatchObject([{ path: ["privateAddresses"] }]);
  });
});

describe("the names of the peers", () => {
  it("come from hosts that are connected, and outlast failures and answers without them", async () => {
    const host = { connected: true, holds: false, connectionsLeft: 0, ownAddresses: [lb1] };
    const hosts = [
      { ...host, instance: "lb1" },
      { ...host, instance: "old", connected: false },
    ];
    const answers = [undefined, [{ address, hosts }], [], undefined];
    const stop = new AbortController();
    const list = async () => {
      if (answers.length === 0) stop.abort(new Error("done"));
      return answers.shift() ?? Promise.reject(new Error("no leader"));
    };
    const clock = { ...systemClock, sleep: async () => undefined };
    const names = new PeerNames({ peers: () => [lb1, lb2], list, clock, log: pino({ level: "silent" }) });
    await expect(names.run(stop.signal)).rejects.toThrow("done");
    expect([names.of(lb1), names.of(lb2)]).toEqual(["lb1", undefined]);
  });
});

describe("moves to this host", () => {
  /** Each look lists the holders; this host is "here". */
  function movesOf(...looks: readonly (readonly (IpAddress | "here")[])[]): (IpAddress | "unknown")[] {
    const moves = new Moves();
    return looks.flatMap((holders) => {
      const peers = holders.filter((holder): holder is IpAddress => holder !== "here");
      const move = moves.look({ address, holdsHere: holders.includes("here"), peers });
      return move === undefined ? [] : [move.from ?? "unknown"];
    });
  }

  it("name the last holder, whether it lets go before or after the move", () => {
    expect(movesOf([lb1], [], ["here"])).toEqual([lb1]);
    expect(movesOf([lb1], [lb1, "here"], ["here"])).toEqual([lb1]);
    expect(movesOf([lb1], [lb1, lb2], [lb2], ["here"])).toEqual([lb2]);
  });

  it("name no holder from before this host's last turn", () => {
    expect(movesOf([lb1], ["here"], [], ["here"])).toEqual([lb1, "unknown"]);
  });

  it("leave out an address that the host holds when the agent starts", () => {
    expect(movesOf(["here"], ["here"])).toEqual([]);
  });
});

describe("the flows of a floating address", () => {
  it("are sockets, translated TCP connections and the kernel's UDP flows, and no other tracking entries", async () => {
    const entry = (port: number, source: IpAddress, protocol: "tcp" | "udp" = "tcp"): ConntrackRecord => ({
      ...{ event: "update", protocol, tcpState: "ESTABLISHED", status: 2, mark: 0, id: port },
      original: { source: client, destination: address, sourcePort: port, destinationPort: 80 },
      reply: { source, destination: client, sourcePort: 80, destinationPort: port },
    });
    const socket = { local: address, localPort: 80, remote: client, state: "ESTABLISHED" };
    const walk = async (_: unknown, visitor: ListingVisitor): Promise<void> => {
      for (const record of [entry(1, ip("172.17.0.2")), entry(2, address), entry(3, address, "udp")])
        visitor.connection(record);
      for (const more of [{ remotePort: 4 }, { remotePort: 5, local: lb1 }])
        visitor.socket({ ...socket, ...more } as TcpSocket);
    };
    const udpFlows = function* () {
      yield { address, client, clientPort: 6, port: 80 };
    };
    const found: string[] = [];
    const kernelReader = { udpFlows, holds: () => true, keysIn: () => undefined, addressesIn: () => undefined };
    const flows = new FloatingFlows(() => [{ address, peers: [lb2] }], { walk }, kernelReader);
    await flows.list(({ key }) => found.push(`${key.protocol} ${key.peerPort}`));
    expect(found).toEqual(["tcp 1", "tcp 4", "udp 6"]);
  });
});

describe("hints from the trackers", () => {
  const flow = (peerPort: number, state: FlowState = "open"): Flow => ({
    key: { address, protocol: "tcp", peer: client, peerPort, port: 80 },
    ...{ owner: "lb1", state, openedAtMs: 0, generation: 0n },
  });
  const snapshot = (...flows: Flow[]): WatchEvent => ({
    kind: "snapshot",
    flows,
    first: true,
    complete: true,
    positions: [],
  });
  const changes = (...flows: Flow[]): WatchEvent => ({ kind: "changes", flows, positions: [] });

  /** Resolves when the agent has handled all events. The set has room for three flows. */
  async function follow(...events: WatchEvent[]): Promise<{ readonly hints: OwnerHints; readonly set: Set<number> }> {
    const [set, handled] = [new Set<number>(), Promise.withResolvers<void>()];
    const watch = async function* (_: unknown, signal: AbortSignal) {
      yield* events;
      handled.resolve();
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    };
    const change = (_: IpAddress, action: "add" | "remove", flows: readonly FlowKey[]): void => {
      if (action === "add" && set.size + flows.length > 3) throw new SetFull();
      for (const { peerPort } of flows) set[action === "add" ? "add" : "delete"](peerPort);
    };
    const hints = new OwnerHints({ watch, log: pino({ level: "silent" }) }, { change, clear: () => set.clear() });
    hints.sync([{ address, peer: lb1, name: "lb1" }]);
    await handled.promise;
    return { hints, set };
  }

  it("are wanted only while two living peers may have connections", () => {
    const [holder, busy] = [
      { address: lb1, role: "holder" },
      { address: lb2, role: "busy" },
    ] as const;
    expect(possibleOwners([holder, busy])).toEqual([lb1, lb2]);
    expect(possibleOwners([holder, { ...busy, role: "idle" }])).toEqual([]);
    expect(possibleOwners([holder, { ...busy, trouble: { found: "", next: "" } }])).toEqual([]);
  });

  it("follow the last state of each flow, and leave out handshakes", async () => {
    const { hints, set } = await follow(
      snapshot(flow(1), flow(2), flow(3, "half-open")),
      changes(flow(1, "closed"), flow(4), flow(4, "closed"), flow(5, "closing")),
    );
    using _hints = hints;
    expect([...set]).toEqual([2, 5]);
  });

  it("lose the flows that a new snapshot lacks, and continue after the set was full", async () => {
    const { hints, set } = await follow(
      snapshot(flow(1), flow(2)),
      changes(flow(3), flow(4)),
      snapshot(flow(2)),
      changes(flow(5)),
    );
    using _hints = hints;
    expect([...set]).toEqual([2, 5]);
  });

  it("are removed when the peer has become idle", async () => {
    const { hints, set } = await follow(snapshot(flow(1)));
    hints.sync([]);
    await expect.poll(() => set.size).toBe(0);
  });
});
