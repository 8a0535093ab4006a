/**
 * The parts of the target's agent that fill its sets: the kernel's rules, the watch of the owner's flows, the
 * transactions.
 */

import { execFileSync } from "node:child_process";
import { flowAges } from "../../../services/coordinator/trackers.ts";
import { FollowSets } from "../../../src/agent/follow/follow-sets.ts";
import { visitEntries } from "../../../src/agent/follow/set-entries.ts";
import { UnknownPackets, unknownPacketLog } from "../../../src/agent/follow/unknown-packets.ts";
import { KernelState } from "../../../src/agent/kernel/kernel-state.ts";
import { TrackerClient } from "../../../src/cluster/rpc/client/tracker-client.ts";
import { defaultMarkMask, markLayout } from "../../../src/host/dataplane/nft/mark.ts";
import { buildTcpPacket, tcpFlags } from "../../../src/host/dataplane/packets/packet.ts";
import { createWireguardKeys } from "../../../src/host/kernel/devices/wireguard.ts";
import { NflogSubscription } from "../../../src/host/kernel/nftables/nflog.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { sleep, waitFor } from "../../../src/runtime/retry.ts";
import { LoopHolds, ownTimeMs } from "../../support/loop-holds.ts";
import { quietLog } from "../../support/tracker.ts";
import { ip, states } from "../../unit/host/dataplane/agent-states.ts";
import { serveCalls } from "./actor.ts";

const { signal } = new AbortController();
let kernel: KernelState | undefined;

export interface Armed {
  /** Without the time in which other processes used the processors. */
  readonly tookMs: number;
  readonly entries: number;
  readonly heldMs: number;
  readonly elapsedMs: number;
  readonly peakBytes: number;
}

export interface Verdicts {
  readonly timesMs: readonly number[];
  readonly lookups: number;
}

/** The flows of full-tracker.script.ts differ in their source ports, from this one on. */
const firstPacket = {
  source: ip("198.51.100.2"),
  sourcePort: 1_024,
  destination: ip("10.77.0.12"),
  destinationPort: 443,
  sequence: 1,
  acknowledgement: 1,
  flags: tcpFlags.ack,
  payload: new Uint8Array(),
};

const calls = {
  open(sysctlFile: string): void {
    const marks = markLayout(defaultMarkMask);
    if (marks === undefined) throw new RangeError("the default mask is no layout");
    kernel = new KernelState({
      marks,
      trackExternalOnly: true,
      hostedPorts: [],
      fastPath: true,
      sysctlFile,
      wireguardKeys: createWireguardKeys(),
      onSysctlsLost: console.error,
      onLimited: console.error,
      onUnguarded: console.error,
    });
    kernel.begin();
    const fence = { term: 1n, leader: "coordinator1", generation: 1n, digest: "ab".repeat(32) };
    kernel.apply(states.targetArmed, fence);
  },
  /** The query that a remap's preview sends to the trackers. */
  async preview(endpoint: string): Promise<{ flows: number; tookMs: number }> {
    using trackers = new TrackerClient([endpoint]);
    const startMs = ownTimeMs();
    const [address] = states.targetArmed.addresses;
    if (address === undefined) throw new RangeError("the state has no address");
    const { flows } = await flowAges(trackers, address.address, "vm-a", Date.now(), signal);
    return { flows, tookMs: ownTimeMs() - startMs };
  },
  forget(): void {
    const [set] = execFileSync("nft", ["--terse", "list", "sets"], { encoding: "utf8" }).match(/\bfollow_p\d+/) ?? [];
    kernel?.run(`flush set inet baton ${set}\nflush set netdev baton ${set}\n`);
  },
  /** Sends packets of flows that only the tracker knows, and measures the time until each flow is in the kernel. */
  async judge(endpoint: string, packets: number, perSecond: number): Promise<Verdicts> {
    using trackers = new TrackerClient([endpoint]);
    using raw = new RawIpSocket();
    const sentMs: number[] = [];
    const timesMs: number[] = [];
    let lookups = 0;
    const unknown = new UnknownPackets({
      lookup(keys, stop) {
        lookups++;
        return trackers.lookup(keys, [], { signal: stop });
      },
      kernel: {
        sharedName: (set) => set,
        absentFrom: (set, flows) => kernel?.sets.absentFrom(set, flows) ?? [],
        changeSets(changes) {
          kernel?.sets.changeSets(changes);
          const added = changes.filter(({ action, set }) => action === "add" && set === "follow_5");
          for (const { peerPort } of added.flatMap(({ flows }) => flows))
            timesMs.push(performance.now() - (sentMs[peerPort - firstPacket.sourcePort] ?? Number.NaN));
        },
      },
      log: quietLog,
    });
    unknown.watch(states.targetArmed);
    void unknown.run(signal);
    await using _ = await NflogSubscription.open({
      ...unknownPacketLog,
      handle(logged) {
        for (const { payload } of logged) unknown.onPacket(payload);
      },
      fail: console.error,
    });
    const startMs = performance.now();
    for (let sent = 0; sent < packets; sent++) {
      while (performance.now() < startMs + (sent * 1_000) / perSecond) await sleep(1, signal);
      sentMs.push(performance.now());
      raw.send(buildTcpPacket({ ...firstPacket, sourcePort: firstPacket.sourcePort + sent }), firstPacket.destination);
    }
    await waitFor(() => timesMs.length === packets, { signal, timeoutMs: 10_000, what: "a verdict on every packet" });
    return { timesMs, lookups };
  },
  /** Measures the time until the owner's flows are in the kernel. */
  async arm(endpoint: string): Promise<Armed> {
    if (kernel === undefined) throw new Error("the kernel is not open");
    using trackers = new TrackerClient([endpoint]);
    let loaded = false;
    using sets = new FollowSets({
      watch: (query, stop) => trackers.watch(query, { signal: stop }),
      lookup: (keys, atLeast, stop) => trackers.lookup(keys, atLeast, { signal: stop }),
      kernel: kernel.sets,
      hasInherited: () => false,
      visitEntries: visitEntries.bind(undefined, kernel.sets),
      onLoaded: () => {
        loaded = true;
      },
      log: quietLog,
    });
    using holds = new LoopHolds();
    const startMs = ownTimeMs();
    const clockStartMs = performance.now();
    sets.sync(states.targetArmed.addresses);
    await waitFor(() => loaded, { signal, timeoutMs: 30_000, what: "the sets to be filled" });
    return {
      tookMs: ownTimeMs() - startMs,
      entries: sets.loads().reduce((sum, { entries }) => sum + entries, 0),
      heldMs: holds.longestMs,
      elapsedMs: performance.now() - clockStartMs,
      peakBytes: process.resourceUsage().maxRSS * 1_024,
    };
  },
};

export type FullAgentCalls = typeof calls;

serveCalls(calls);
