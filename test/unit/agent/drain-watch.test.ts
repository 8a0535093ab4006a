/** What a source reports about the connections that it still serves (SPEC R8, R10, R11). */

import { setImmediate } from "node:timers/promises";
import pino from "pino";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { DrainWatch } from "../../../src/agent/drain/drain-watch.ts";
import { servedAddress } from "../../../src/agent/drain/served-addresses.ts";
import { SupersededSockets } from "../../../src/agent/drain/superseded-sockets.ts";
import { noEnds } from "../../../src/core/api/end-counts.ts";
import type { FlowAnswer } from "../../../src/core/flow/answer.ts";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import type { TcpSocketState } from "../../../src/core/flow/observe.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import { isOpen } from "../../../src/host/connections/open-connections.ts";
import { flowScopeOf } from "../../../src/host/connections/served-address.ts";
import { KernelError } from "../../../src/host/kernel/kernel-error.ts";
import type { TcpSocket } from "../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { rowOf } from "../host/connections/socket-rows.ts";
import { agentState, ip, plain, sourceLink, states } from "../host/dataplane/agent-states.ts";

const own = ip("10.77.0.11");

function socket(remotePort: number, state: TcpSocketState = "ESTABLISHED", remote = "198.51.100.2"): TcpSocket {
  const ends = { local: own, localPort: 80, remote: ip(remote), remotePort };
  return { ...ends, state, inode: 1, uid: 0, socketFamily: 4, device: 0, cookie: BigInt(remotePort), ipv6Only: false };
}

const drained = { ...plain, private: own, egress: { kind: "channel", link: 5 }, watchDrain: true } as const;
const draining = agentState([drained], [sourceLink]);
const cutting = agentState([{ ...drained, cut: true }], [sourceLink]);

class Rig {
  sockets: TcpSocket[] = [];
  translated = 0;
  /** Those of them whose ends don't answer. */
  silent = 0;
  datagrams = 0;
  datagramsError: Error | undefined;
  resets = true;
  listingMs = 1;
  listings = 0;
  hasSynCookies = false;
  /** The peers' ports of sockets that have just carried data. The others have been silent for a second for each port. */
  readonly speaking = new Set<number>();
  /** For each peer's port that has a connection at the new holder: the address's generation there. */
  readonly younger = new Map<number, bigint>();
  readonly destroyed: number[] = [];
  /** Peers' ports of sockets that the kernel keeps although it reports them as reset. */
  readonly surviving = new Set<number>();
  readonly empty: string[] = [];
  readonly muted: string[] = [];
  /** Resets of translated connections that the kernel has counted, but no listing. */
  lateResets = 0;
  nowMs = 0;
  readonly clock = { ...systemClock, nowMs: () => this.nowMs, monotonicMs: () => this.nowMs };
  readonly log = pino({ level: "silent" });
  counted = Promise.withResolvers<void>();
  readonly lookup = async (keys: readonly FlowKey[]) => keys.map((key) => this.#answer(key));
  watch = this.#watch();

  withoutResets(): void {
    this.resets = false;
    this.watch = this.#watch();
  }

  /** Returns the report of the next complete listing. */
  async look(state: AgentState = draining) {
    this.nowMs += 10_000;
    this.counted = Promise.withResolvers();
    this.watch.count(state);
    await this.counted.promise;
    this.watch.count(state);
    return this.watch.reports()[0];
  }

  #watch(): DrainWatch {
    return new DrainWatch({
      connections: {
        lookUp: (_own, names, visit) => {
          const open = new Set(this.sockets.map(({ cookie }) => cookie));
          for (const { cookie } of names) if (open.has(cookie)) visit(this.#rowOf(cookie));
        },
        sockets: async (_address, visit) => {
          this.listings++;
          for (const { cookie } of this.sockets) visit?.(this.#rowOf(cookie));
          this.nowMs += this.listingMs;
          return this.sockets;
        },
        translated: async () => new Array(this.translated),
      },
      translatedResets: {
        cut: async (_own, { length }) => ({ reset: length - this.silent, open: this.silent, unanswered: this.silent }),
        keepOnly: () => undefined,
        resetCount: () => this.lateResets,
      },
      superseded: new SupersededSockets({ ...this, instance: "vm-a" }),
      datagrams: {
        count: async (_address, _state, cut) => {
          if (this.datagramsError) throw this.datagramsError;
          cut?.([]);
          return this.datagrams;
        },
      },
      silence: { watch: () => undefined, longestMs: () => undefined },
      timeouts: { eachEntry: async () => undefined, entryTimeouts: () => ({ established: 600, unacknowledged: 300 }) },
      ends: {
        add: () => undefined,
        read: () =>
          this.lateResets === 0
            ? undefined
            : { counts: { ...noEnds, resetByServer: this.lateResets }, stopped: 0, isUndecided: false },
        forget: () => undefined,
      },
      synCookies: { areValid: () => this.hasSynCookies },
      opened: () => 0,
      flows: () => this.sockets.length,
      mute: (link, muted) => {
        this.muted.push(`${link}: ${muted.map(({ remotePort }) => remotePort).join(", ")}`);
        expect(this.destroyed).toEqual([]);
      },
      destroy: (ended) => {
        this.destroyed.push(Number(ended.cookie));
        this.sockets = this.sockets.filter(
          (other) => other.cookie !== ended.cookie || this.surviving.has(ended.remotePort),
        );
        return true;
      },
      resets: this.resets,
      onCounted: () => this.counted.resolve(),
      onEmpty: (address) => this.empty.push(address),
      clock: this.clock,
      log: this.log,
    });
  }

  #rowOf(cookie: bigint) {
    const number = Number(cookie);
    const silentMs = this.speaking.has(number) ? 0 : number * 1_000;
    return rowOf(number, { port: 80 + (number % 2), sentAgoMs: silentMs, receivedAgoMs: silentMs });
  }

  async ticks(state: AgentState, untilMs: number): Promise<void> {
    for (; this.nowMs < untilMs; this.nowMs += 250) {
      this.watch.count(state);
      await setImmediate();
    }
  }

  #answer(key: FlowKey): FlowAnswer {
    const generation = this.younger.get(key.peerPort);
    if (generation === undefined) return { kind: "absent", appliedSequence: 1n };
    return { kind: "owned", flow: { key, owner: "vm-b", state: "open", openedAtMs: 1, generation } };
  }
}

describe("the drain watch", () => {
  let rig = new Rig();
  beforeEach(() => {
    rig = new Rig();
  });

  test("counts half-closed and half-open connections, but no ended, outgoing half-open or internal ones", () => {
    const flowScope = flowScopeOf(servedAddress(drained, draining));
    const open = (state: TcpSocketState, remote?: string) => isOpen(socket(1, state, remote), flowScope);
    const live = ["ESTABLISHED", "CLOSE_WAIT", "FIN_WAIT1", "FIN_WAIT2", "LAST_ACK", "SYN_RECV"] as const;
    expect(live.filter((state) => !open(state))).toEqual([]);
    expect([open("TIME_WAIT"), open("SYN_SENT"), open("ESTABLISHED", "10.77.0.12")]).toEqual([false, false, false]);
  });

  test("does not take its own reset for the server's if it was sent after the listing (R34)", async () => {
    rig.sockets = [socket(1)];
    rig.lateResets = 1;
    expect(await rig.look()).toMatchObject({ ended: noEnds, interrupted: 0 });
  });

  test("reports SYN cookies once no connection is left, and again when that changes", async () => {
    rig.sockets = [socket(1)];
    expect(await rig.look()).not.toHaveProperty("hasSynCookies");
    rig.sockets = [];
    expect(await rig.look()).toMatchObject({ open: 0, hasSynCookies: false });
    rig.hasSynCookies = true;
    expect(await rig.look()).toMatchObject({ open: 0, hasSynCookies: true });
  });

  test("counts a large drain again as soon as half of its flows have ended", async () => {
    rig.sockets = Array.from({ length: 2_000 }, (_, port) => socket(port));
    rig.listingMs = 3_000;
    const countWith = async (sockets: number) => {
      rig.sockets = rig.sockets.slice(0, sockets);
      for (let tick = 0; tick < 3; tick++) {
        rig.watch.count(draining);
        await setImmediate();
      }
      return rig.watch.reports()[0]?.open;
    };
    expect([await countWith(2_000), await countWith(1_500), await countWith(1_000), await countWith(0)]).toEqual([
      2_000, 2_000, 1_000, 0,
    ]);
  });

  test("spreads a large cut over its time with few listings, the longest silent first", async () => {
    rig.sockets = Array.from({ length: 4_000 }, (_, port) => socket(port));
    rig.listingMs = 1_000;
    const state = agentState([{ ...drained, cuts: [{ id: 1, overMs: 60_000 }] }], [sourceLink]);
    for (let seconds = 5; seconds <= 40; seconds += 5) {
      await rig.ticks(state, seconds * 1_000);
      expect(rig.destroyed.length / 4_000).toBeCloseTo(seconds / 60, 1);
    }
    expect(rig.listings).toBeLessThan(8);
    await rig.ticks(state, 60_000);
    expect(rig.destroyed).toEqual(Array.from({ length: 4_000 }, (_, index) => 3_999 - index));
    await rig.ticks(state, 62_000);
    expect(rig.watch.reports()).toMatchObject([{ open: 0, cut: 4_000, cutsDone: [1] }]);
  });

  test("carries out a second order at once, and counts a socket of both orders once", async () => {
    rig.sockets = Array.from({ length: 2_000 }, (_, port) => socket(port));
    rig.listingMs = 1_000;
    const all = { id: 1, overMs: 60_000 };
    await rig.ticks(agentState([{ ...drained, cuts: [all] }], [sourceLink]), 4_000);
    const both = agentState([{ ...drained, cuts: [all, { id: 2, overMs: 0, ports: ["tcp/81"] }] }], [sourceLink]);
    await rig.ticks(both, 4_500);
    expect(new Set(rig.sockets.map(({ remotePort }) => remotePort % 2))).toEqual(new Set([0]));
    await rig.ticks(both, 65_000);
    expect(rig.watch.reports()).toMatchObject([{ open: 0, cut: 2_000, cutsDone: [1, 2] }]);
  });

  test("spares an idle socket that has carried data since the listing", async () => {
    rig.sockets = [socket(1), socket(20), socket(30)];
    const listed = rig.look(agentState([{ ...drained, closeIdleMs: 10_000 }], [sourceLink]));
    rig.speaking.add(20);
    await listed;
    expect(rig.destroyed).toEqual([30]);
  });

  test.each([
    [2_000, 30_000, 120_000],
    [10, 1_000, 6_000],
  ])("lists %i sockets again soon after one slow listing, and pauses after two", async (count, shortMs, longMs) => {
    rig.sockets = Array.from({ length: count }, (_, index) => socket(index + 1));
    const listsAfter = async (pauseMs: number): Promise<boolean> => {
      rig.nowMs += pauseMs;
      const beforeMs = rig.nowMs;
      rig.watch.count(draining);
      await setImmediate();
      return rig.nowMs > beforeMs;
    };
    rig.listingMs = 3_000;
    for (const [pauseMs, lists] of [
      [0, true],
      [1_000, true],
      [shortMs, false],
      [longMs, true],
    ] as const)
      expect(await listsAfter(pauseMs)).toBe(lists);
  });

  test("reports nothing before the first listing", async () => {
    rig.sockets = [socket(1)];
    rig.watch.count(draining);
    expect(rig.watch.reports()).toEqual([]);
    expect(await rig.look()).toMatchObject({ open: 1 });
  });

  test.each([
    ["ENOENT", 0],
    ["EPERM", 1],
  ])("does not call a drain empty if listing its set fails with %s, and logs %i errors", async (errno, errors) => {
    const logged = vi.spyOn(rig.log, "error");
    rig.datagramsError = new KernelError("list the elements of set udp_sent_5", errno, "");
    await rig.look();
    expect([logged.mock.calls.length, rig.empty]).toEqual([errors, []]);
  });

  test("calls onEmpty when a listing finds no connection", async () => {
    rig.translated = 1;
    await rig.look();
    expect(rig.empty).toEqual([]);
    rig.translated = 0;
    await rig.look();
    expect(rig.empty).toEqual([drained.address]);
  });

  test("counts connections of containers, which have no socket here", async () => {
    rig.translated = 1;
    expect(await rig.look()).toMatchObject({ open: 1 });
  });

  test("reports how many connections there were when the replies moved into the channel", async () => {
    rig.sockets = [socket(1), socket(2)];
    await rig.look();
    rig.sockets = [socket(2)];
    expect(await rig.look()).toMatchObject({ open: 1, atSwitch: 2 });
  });

  test("count returns true only when a report has changed", async () => {
    rig.sockets = [socket(1)];
    await rig.look();
    expect(rig.watch.count(draining)).toBe(false);
    await rig.look();
    expect(rig.watch.count(draining)).toBe(false);
  });

  test("resets the remaining connections on a cut, and counts them", async () => {
    rig.sockets = [socket(1), socket(2)];
    await rig.look();
    await rig.look(cutting);
    expect(await rig.look(cutting)).toMatchObject({ open: 0, cut: 2, unresettable: 0 });
    expect(rig.destroyed).toEqual([1, 2]);
  });

  test("checks whether reset connections are gone, and does not wait for the others (R11)", async () => {
    rig.sockets = [socket(1), socket(2)];
    rig.surviving.add(2);
    await rig.look(cutting);
    expect(await rig.look(cutting)).toMatchObject({ open: 1, cut: 1, unresettable: 1 });
    expect(await rig.look(cutting)).toMatchObject({ open: 1, cut: 1, unresettable: 1 });
    rig.surviving.clear();
    await rig.look(cutting);
    expect(await rig.look(cutting)).toMatchObject({ open: 0, cut: 2, unresettable: 0 });
  });

  test("reports the connections that it can't reset: translated ones that don't answer, and sockets if the kernel does not support resets", async () => {
    rig.withoutResets();
    rig.sockets = [socket(1), socket(2)];
    rig.translated = 5;
    rig.silent = 1;
    expect(await rig.look()).toMatchObject({ open: 7, unresettable: 0 });
    expect(await rig.look(cutting)).toMatchObject({ open: 3, cut: 4, unresettable: 3 });
    expect(rig.destroyed).toEqual([]);
  });

  test("resets only sockets whose client has a younger connection from the same port at the holder", async () => {
    rig.sockets = [socket(1), socket(2), socket(3)];
    rig.younger.set(2, plain.generation + 1n).set(3, plain.generation);
    await rig.look();
    expect(rig.destroyed).toEqual([2]);
    expect(await rig.look()).toMatchObject({ open: 2, superseded: 1, cut: 0 });
  });

  test("does not send the reset of a superseded connection if the return path is direct", async () => {
    const answering = states.sourceAnswering;
    rig.sockets = [socket(1), socket(2)];
    rig.younger.set(2, plain.generation + 1n);
    expect(await rig.look(answering)).toMatchObject({ atSwitch: 2 });
    expect(rig.muted).toEqual(["5: 2"]);
    expect(rig.destroyed).toEqual([2]);
  });

  test("resets the connections released by a remap once", async () => {
    const after = { ...states.steady, addresses: [], discards: [own] };
    rig.sockets = [socket(1), socket(2)];
    await rig.look(after);
    rig.sockets = [socket(3)];
    rig.watch.count(after);
    expect(rig.destroyed).toEqual([1, 2]);
  });
});
